base: "0"
cluster: "90d8ea8c5a31e6d0"
epoch: "6"
history: "0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0"
identity: "6aa95adf7615961d 0 0"
in_sync: dbbf8733c39991e3 0 0 0 0 0 0 0
incarnation: "6aa95adf7615961d"
oldest_epoch: "0"
primary: dbbf8733c39991e3
quorum: "1"
version: 1
