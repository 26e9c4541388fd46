- name: Install the packages
  ansible.builtin.import_tasks: packages.yml
  when: pgdba_package != ""

- name: Create or join the cluster
  ansible.builtin.import_tasks: servers.yml
  when: not ansible_check_mode

- name: Apply the cluster file
  ansible.builtin.import_tasks: cluster_file.yml
  when: not ansible_check_mode and pgdba_cluster_file != ""

- name: Enable the metrics
  ansible.builtin.command:
    argv: [pgdba, node, monitoring, enable, --cluster, "{{ pgdba_cluster }}", -o, json]
  delegate_to: "{{ pgdba_first_server }}"
  run_once: true
  register: pgdba_metrics
  changed_when: pgdba_metrics.rc == 0 and (pgdba_metrics.stdout | from_json).changed
  when: not ansible_check_mode and pgdba_monitoring
