# All hosts of the group are examined, also with --limit, so that a reinstalled server never creates a second cluster.
- name: Find the servers that can issue tokens
  ansible.builtin.stat:
    path: /etc/pgdba/{{ pgdba_cluster }}/ca.key
    get_checksum: false
  delegate_to: "{{ item }}"
  loop: "{{ groups[pgdba_group] }}"
  run_once: true
  register: pgdba_issuers

- name: Choose the server that runs the cluster's commands
  ansible.builtin.set_fact:
    pgdba_first_server: >-
      {{ (pgdba_issuers.results | selectattr('stat.exists') | map(attribute='item') | list + groups[pgdba_group]) | first }}
    pgdba_host_options: "{{ ['--address', pgdba_address] if pgdba_address else [] }}"

- name: Create the cluster
  ansible.builtin.command:
    argv: "{{ ['pgdba', 'node', 'create', '--cluster', pgdba_cluster, '-o', 'json'] + pgdba_host_options }}"
  when: inventory_hostname == pgdba_first_server
  register: pgdba_create
  changed_when: pgdba_create.rc == 0 and (pgdba_create.stdout | from_json).changed
  failed_when: false
  no_log: true  # the output contains a token

- name: Report why the cluster was not created
  ansible.builtin.fail:
    msg: "{{ pgdba_create.stderr or pgdba_create.msg }}"
  when: pgdba_create.rc | default(0) != 0

- name: Issue a token
  ansible.builtin.command:
    argv: [pgdba, node, token, --cluster, "{{ pgdba_cluster }}", --role, "{{ pgdba_role }}"]
  delegate_to: "{{ pgdba_first_server }}"
  when: inventory_hostname != pgdba_first_server
  throttle: 1
  register: pgdba_token
  changed_when: false
  failed_when: false
  no_log: true

- name: Join the cluster, one server at a time
  ansible.builtin.command:
    argv: "{{ ['pgdba', 'node', 'join', '-', '--role', pgdba_role, '-o', 'json'] + pgdba_host_options }}"
    stdin: "{{ pgdba_token.stdout.split() | last }}"
  when: pgdba_token.rc | default(1) == 0
  throttle: 1
  register: pgdba_join
  changed_when: pgdba_join.rc == 0 and (pgdba_join.stdout | from_json).changed
  failed_when: false
  no_log: true

- name: Report why the server did not join
  ansible.builtin.fail:
    msg: "{{ (pgdba_join.stderr or pgdba_join.msg) if pgdba_token.rc == 0 else (pgdba_token.stderr or pgdba_token.msg) }}"
  when: pgdba_token.rc | default(0) != 0 or pgdba_join.rc | default(0) != 0
