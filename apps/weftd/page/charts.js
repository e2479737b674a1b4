// SPDX-License-Identifier: Apache-2.0
// The three kinds of picture. Each stays readable from one member to hundreds: trouble is drawn last, and labelled.
import {duration, html, note, percent, svg} from "./view.js";

const LABELLED_MAX = 24; // members
const DETAILED_MAX = 300; // links; beyond that the healthy ones are drawn more cheaply, without a tooltip
const SHADES = 5;
const TROUBLE_LABELS_MAX = 8;

const short = (name, length = 10) => name.length > length ? `${name.slice(0, length - 1)}…` : name;
const describe = link => `${link.host} → ${link.name}: ` +
  (link.down ? "down" : `round trip ${duration(link.rtt_ns)}, loss ${percent(link.loss)}`);
const troubleLast = rows => [...rows.filter(row => !row.level), ...rows.filter(row => row.level).reverse()];

// Members by zone, with their places, and the links between them.
function arrange(view) {
  const members = [...view.members].sort((a, b) => (a.zone ?? "").localeCompare(b.zone ?? ""));
  const places = new Map(members.map((member, place) => [member.name, place]));
  const links = view.links.filter(link => link.host !== link.name && places.has(link.host) && places.has(link.name));
  const isDense = links.length > DETAILED_MAX;
  return {members, places, all: links, bulk: isDense ? links.filter(link => !link.level) : [],
          links: isDense ? links.filter(link => link.level).slice(0, DETAILED_MAX) : links};
}

// The members whose names are written out, with the level to colour each by.
function labelled(members, trouble) {
  const levels = new Map(members.length <= LABELLED_MAX ? members.map(member => [member.name, undefined]) : []);
  for (const row of trouble.slice(0, TROUBLE_LABELS_MAX).reverse())
    levels.set(row.name, row.level);
  return levels;
}

export function topology(view) {
  const {members, places, links, bulk} = arrange(view), radius = 124;
  const angle = name => 2 * Math.PI * places.get(name) / members.length - Math.PI / 2;
  const point = (name, r = radius) => members.length > 1 ? [r * Math.cos(angle(name)), r * Math.sin(angle(name))]
                                                         : [0, radius - r];
  const dot = Math.max(1.3, Math.min(10, 300 / members.length));
  const edges = troubleLast(links.filter(link => link.neighbour || link.level)).map(link => {
    const [from, to] = [point(link.host), point(link.name)];
    const bend = members.length > 4 ? 0.2 : 0.5; // towards the centre, so that short chords clear the members
    const path = `M${from} Q${bend * (from[0] + to[0])},${bend * (from[1] + to[1])} ${to}`;
    return svg("path", {d: path, class: `edge ${link.level ?? ""}`}, svg("title", {}, describe(link)));
  });
  const chords = new Set(bulk.filter(link => link.neighbour)
    .map(link => `M${[link.host, link.name].sort().map(name => point(name)).join(" ")}`));
  const mass = [...chords].map(d => svg("path", {d, class: "edge faint"}));
  const nodes = troubleLast(members).flatMap(member => {
    const [cx, cy] = point(member.name), r = member.level ? Math.max(dot, 5) : dot;
    const state = member.level ?? (member.state === "alive" || !member.state ? "" : "gone");
    return [svg("circle", {cx, cy, r, class: `node ${state}`},
                svg("title", {}, [member.name, member.state, member.role, member.zone].filter(Boolean).join(", "))),
            member.role === "leader" && svg("circle", {cx, cy, r: r + 3.5, class: `ring ${member.level ?? ""}`})];
  });
  const ends = links.filter(link => link.level).flatMap(link => [{name: link.host, level: link.level}, link]);
  const labels = [...labelled(members, [...members.filter(member => member.level), ...ends])].map(([name, level]) => {
    const [x, y] = point(name, radius + Math.max(dot, 4) + 13);
    const anchor = Math.abs(x) < 20 ? "middle" : x > 0 ? "start" : "end";
    return svg("text", {x, y, "text-anchor": anchor, class: level}, short(name));
  });
  return [svg("svg", {viewBox: "-215 -165 430 330", role: "img"}, mass, edges, nodes, labels), note("The leader has a ring.")];
}

export function matrix(view) {
  const {members, places, all, links, bulk} = arrange(view), side = 280, step = side / members.length;
  if (!all.length)
    return [note("No links between members.")];
  const times = all.map(link => link.rtt_ns).filter(Boolean);
  const [fastest, slowest] = times.length ? [Math.min(...times), Math.max(...times)] : [0, 0];
  // Logarithmic, over at least a factor of 100, so that equal links look equal.
  const shade = ns => ns ? Math.log(ns / fastest) / Math.log(Math.max(100, slowest / fastest)) : 0;
  const [palest, gap] = step < 5 ? [0.35, 0] : [0.14, Math.min(2, step / 12)];
  const middle = name => (places.get(name) + 0.5) * step;
  const down = members.filter(member => member.level && member.missing);
  const bands = down.flatMap(member => {
    const at = places.get(member.name) * step, style = `band ${member.level}`;
    return [svg("rect", {y: at, width: side, height: step, class: style}),
            svg("rect", {x: at, width: step, height: side, class: style})];
  });
  const dot = Math.max(0.9 * step, 1.6), mass = Array.from({length: SHADES}, (_, level) => svg("path", {
    class: "cell", opacity: palest + (1 - palest) * level / (SHADES - 1),
    d: bulk.filter(link => Math.round(shade(link.rtt_ns) * (SHADES - 1)) === level)
      .map(link => `M${middle(link.name) - dot / 2},${middle(link.host) - dot / 2}h${dot}v${dot}h${-dot}z`).join("")}));
  const cells = troubleLast(links).flatMap(link => {
    const [x, y] = [middle(link.name), middle(link.host)], width = Math.max(step - 2 * gap, link.level ? 6 : 2);
    const opacity = link.level ? 1 : palest + (step < 44 ? 1 - palest : 0.5) * shade(link.rtt_ns);
    const value = (dy, text) => svg("text", {x, y: y + dy, "text-anchor": "middle",
                                             class: link.level ? "value inverse" : "value"}, text);
    return [svg("rect", {x: x - width / 2, y: y - width / 2, width, height: width, rx: 2 * gap, opacity,
                         class: `cell ${link.level ?? ""}`}, svg("title", {}, describe(link))),
            link.level && step < 10 && svg("circle", {cx: x, cy: y, r: 9, class: `ring ${link.level}`}),
            step >= 44 && value(link.level ? -8 : 0, duration(link.rtt_ns)),
            step >= 44 && link.level && value(8, link.down ? "down" : `${percent(link.loss)}${step >= 80 ? " loss" : ""}`)];
  });
  const bad = links.filter(link => link.level);
  const rows = [...labelled(members, [...bad.map(link => ({name: link.host, level: link.level})), ...down])]
    .map(([name, level]) => svg("text", {x: -8, y: middle(name), "text-anchor": "end", class: level}, short(name)));
  const columns = [...labelled(members, [...bad, ...down])].map(([name, level]) =>
    svg("text", step >= 70 ? {x: middle(name), y: -12, "text-anchor": "middle", class: level}
                           : {transform: `translate(${middle(name)},-8) rotate(${step < 24 ? -60 : -40})`, class: level}, short(name)));
  return [svg("svg", {viewBox: "-90 -48 430 330", role: "img"},
              svg("rect", {width: side, height: side, rx: 4, class: "backdrop"}), mass, bands, cells, rows, columns),
          note(`Deeper blue is slower: ${duration(fastest)} to ${duration(slowest)}. Red is loss.`)];
}

// points: [time in ms, value], oldest first.
export function history(title, points, format, level) {
  const [now, latest] = points.at(-1) ?? [0], [width, height] = [300, 44];
  const span = Math.max(30000, now - points[0]?.[0] || 0), peak = Math.max(0, ...points.map(point => point[1]));
  const x = time => width * (1 - (now - time) / span);
  const line = points.map(([time, value]) => `${x(time)},${height * (1 - 0.92 * value / (peak || 1))}`).join(" ");
  const label = (at, anchor, text) => svg("text", {x: at, y: height + 10, "text-anchor": anchor}, text);
  return html("section", {class: latest > 0 ? level : undefined}, html("h2", {}, title, html("b", {}, format(latest))),
              svg("svg", {viewBox: `0 0 ${width} ${height + 17}`, role: "img"},
                  svg("line", {x2: width, y1: height, y2: height, class: "axis"}),
                  line && svg("polygon", {points: `${x(points[0][0])},${height} ${line} ${width},${height}`,
                                          class: "area"}),
                  svg("polyline", {points: line, class: "trace"}),
                  label(0, "start", `${Math.round(span / 1000)} s ago`), label(width, "end", `peak ${format(peak)}`)));
}
