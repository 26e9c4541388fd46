# The cluster of docs/production.md: ansible-playbook -i inventory.ini site.yml -e @secrets.yml
- name: Set up the PostgreSQL cluster
  hosts: pgdba
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: pgdba
      vars:
        pgdba_package: "{{ lookup('fileglob', 'pgdba_*.deb') }}"
        pgdba_cluster_file: cluster.yml
