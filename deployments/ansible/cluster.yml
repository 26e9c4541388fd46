# See docs/cluster-file.md. Each {file: NAME} refers to an entry of the variable pgdba_secrets.
backup:
  repo: s3://BUCKET/prod
  region: us-east-1
  endpoint: s3.example.com
  key: {file: backup_key}
  s3_key: {file: s3_key}
  s3_secret: {file: s3_secret}

applications:
  shop:
    password: {file: shop_password}
