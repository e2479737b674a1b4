# SPDX-License-Identifier: Apache-2.0
# The namespace weft.services in format 1: a service scaled to 2, with one instance on a host that is gone.
v1/services/s: !map
  document: {name: s, children: [{name: p, command: [/bin/sleep, "600"]}]}
  failed: 0
  nodes: [[3, 0, 1790000000000000000], [3, 2]]
v1/instances/s/p/0: !map {delay_ns: 0, epoch: 3, host: gone, pid: 4711, restarts: 7, state: 3, token: 2}
