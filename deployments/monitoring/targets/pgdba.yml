# `cluster` is the cluster's name (scope), `member` the node's name in it. The other files use the same two, except that
# poolers are named by `pooler`, because their own metrics have a label `member`.
- targets: ["db1:8008"]
  labels: {cluster: prod, member: db1}
- targets: ["db2:8008"]
  labels: {cluster: prod, member: db2}
- targets: ["db3:8008"]
  labels: {cluster: prod, member: db3}
