- targets: ["db1:9127"]
  labels: {cluster: prod, pooler: db1}
- targets: ["db2:9127"]
  labels: {cluster: prod, pooler: db2}
- targets: ["db3:9127"]
  labels: {cluster: prod, pooler: db3}
