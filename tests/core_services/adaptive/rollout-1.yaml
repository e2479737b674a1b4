# SPDX-License-Identifier: Apache-2.0
# Version 1 of a rollout's stored state. Every later version must read it.
version: 1
id: 42
phase: tuning
reason: ""
hold_ms: 60000
tolerance: 0.1
step: 0
steps: [5, 20, 50]
metrics: [{name: job_seconds, maximize: false}, {name: jobs_total, maximize: true}]
hosts: [[b, 0.25, 90.0], [a, 0.5, 100.0]]
trials: [{value: 25.0, cost: -0.5, better: true}, {value: 40.0, cost: .inf, better: false}]
trials_max: 8
low: 1.0
high: 64.0
current: 4.0
integer: true
