pgdba_cluster: prod
pgdba_group: pgdba        # the inventory group with all hosts of the cluster
pgdba_package: ""         # the .deb file on the control machine; empty: pgdba is already installed
pgdba_role: data          # of a host: data, witness or pooler
pgdba_address: ""         # of a host that has several addresses
pgdba_cluster_file: ""    # a template for `pgdba cluster apply`
pgdba_secrets: {}         # NAME: VALUE for each {file: NAME} in that file
pgdba_restart: true       # perform the restarts that the file's settings need
pgdba_monitoring: true
