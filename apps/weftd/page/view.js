// SPDX-License-Identifier: Apache-2.0
// Elements and units. Names come from other programs, so strings only ever become text nodes, never markup.

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes))
    if (value !== undefined)
      element.setAttribute(name, value);
  element.append(...children.flat().filter(Boolean));
  return element;
}

export const html = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);
export const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
export const note = text => html("p", {class: "note"}, text);

function scaled(value, step, units) {
  if (value === undefined)
    return "–";
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit++)
    value /= step;
  return `${value < 9.95 ? +value.toFixed(1) : Math.round(value)}${units[unit]}`;
}

export const count = value => scaled(value, 1000, ["", "k", "M", "G"]);
export const rate = value => scaled(value, 1000, ["/s", "k/s", "M/s", "G/s"]);
export const size = value => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
export const throughput = value => scaled(value, 1000, [" B/s", " kB/s", " MB/s", " GB/s"]);
export const duration = ns => scaled(ns || undefined, 1000, [" ns", " µs", " ms", " s"]);
export const percent = share => scaled(share && 100 * share, 1, [" %"]);
export const clock = ms => `${new Date(ms).toLocaleTimeString("en-GB", {timeZone: "UTC"})}Z`;
