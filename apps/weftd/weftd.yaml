# SPDX-License-Identifier: Apache-2.0
# /etc/weft/weftd.yaml of the first of three machines; the others differ in `share` only. weftd(1) has every setting.
cluster: weft
data_dir: /var/lib/weft

# Data workers move the packets of this network, for the machine's processes and for the member itself.
share: udp:10.0.0.1:7000
# Programs reach other hosts directly from these UDP ports; a firewall that blocks them only slows that down.
# direct_ports: 62000-62999
# Traffic moves to this faster NIC wherever it works, over RDMA if it has that.
# data_address: 10.1.0.1
# The same file on every machine, made by `weft pki key`, and readable only by weftd's user.
key_file: /etc/weft/cluster.key
# Or a certificate for each, made by `weft pki issue NAME --member`. On a trusted network, `security: none` does without both.
# tls_dir: /etc/weft/tls

# The first three begin the cluster when all of them have met. Leave it out on machines that come later.
founders: 3
# Asked in this order.
discovery:
  # - dns _weft._udp.example.org
  # - etcd http://10.0.0.9:2379
  - static udp:10.0.0.1:7000 udp:10.0.0.2:7000 udp:10.0.0.3:7000

# It serves its own user: `sudo -u weft weft status`. That user can read the keys, so run programs as others.
# List them here, root too, and run `id -u weft >/etc/weft/weftd.uid`.
# allowed_uids: [0, 1000]
# For containers, which mount it. All programs then set WEFT_RUNTIME_DIR instead of WEFT_ALLOWED_UIDS.
# runtime_dir: /run/weft
# What those users may read and write; without rules, all but what needs root.
# rules: /etc/weft/rules.yaml

# For links that are slow or long; the same on all members.
# election_timeout: 1s
# heartbeat: 100ms
# probe_interval: 1s

# For `share: dpdk:10.0.0.101:7000`, and for RoCE; `weft doctor` tells what each NIC supports.
# dpdk_device: 0000:3b:00.0
# dpdk_mtu: 9000
# rdma_traffic_class: 106

# The shared binary cache may take half of the memory by default.
# cache_budget: 16GiB

# Without this, pinned blobs are lost when all their hosts restart at once.
# cache_dir: /var/lib/weft/cache
# cache_dir_budget: 100GiB

# Without this, the host's events are lost when weftd restarts.
# event_dir: /var/lib/weft/events

# /metrics, /healthz, /readyz and a live page, for anybody who can connect.
# http: 127.0.0.1:9470

# With cores set aside; `weftd --dry-run` shows what is chosen otherwise.
# control_cores: 1
# data_workers: 4
# worker_cores: 2-7
# worker_idle: spin
# devices: eth0
# profile: metal
# require: [pinning, huge-pages]
