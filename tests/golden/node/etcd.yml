# Written by `pgdba node`, and again when servers join or leave.
name: db2
data-dir: /var/lib/pgdba/prod/etcd
listen-client-urls: "https://10.0.0.2:2379,https://127.0.0.1:2379"
advertise-client-urls: "https://10.0.0.2:2379"
listen-peer-urls: "https://10.0.0.2:2380"
initial-advertise-peer-urls: "https://10.0.0.2:2380"
initial-cluster: "db1=https://10.0.0.1:2380,db2=https://10.0.0.2:2380"
initial-cluster-token: pgdba-prod
initial-cluster-state: existing
client-transport-security:
  cert-file: /etc/pgdba/prod/server.crt
  key-file: /etc/pgdba/prod/server.key
  trusted-ca-file: /etc/pgdba/prod/ca.crt
  client-cert-auth: true
peer-transport-security:
  cert-file: /etc/pgdba/prod/server.crt
  key-file: /etc/pgdba/prod/server.key
  trusted-ca-file: /etc/pgdba/prod/ca.crt
  client-cert-auth: true
pre-vote: true
election-timeout: 700
enable-grpc-gateway: true
auto-compaction-mode: periodic
auto-compaction-retention: "5m"
logger: zap
log-level: warn
log-outputs:
  - stderr
