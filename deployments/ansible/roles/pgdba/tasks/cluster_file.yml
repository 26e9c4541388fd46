# The secrets are files in memory, because Ansible would put environment variables on a command line.
- name: Apply the file on one server
  delegate_to: "{{ pgdba_first_server }}"
  run_once: true
  block:
    - name: Create a private directory
      ansible.builtin.tempfile:
        state: directory
        path: /run
      register: pgdba_directory
      changed_when: false

    - name: Write the secrets
      ansible.builtin.copy:
        content: "{{ item.value }}\n"
        dest: "{{ pgdba_directory.path }}/{{ item.key }}"
        mode: "0600"
      loop: "{{ pgdba_secrets | dict2items }}"
      changed_when: false
      no_log: true

    - name: Write the cluster file
      ansible.builtin.template:
        src: "{{ pgdba_cluster_file }}"
        dest: "{{ pgdba_directory.path }}/cluster.yml"
        mode: "0600"
      changed_when: false

    - name: Run pgdba cluster apply
      ansible.builtin.command:
        argv: "{{ ['pgdba', 'cluster', 'apply', 'cluster.yml', '--name', pgdba_cluster, '--yes', '-o', 'json'] + (['--restart'] if pgdba_restart else []) }}"
        chdir: "{{ pgdba_directory.path }}"
      register: pgdba_apply
      changed_when: pgdba_apply.rc == 0 and (pgdba_apply.stdout | from_json).changed

    - name: Show the command's messages
      ansible.builtin.debug:
        msg: "{{ pgdba_apply.stderr_lines }}"

  always:
    - name: Remove the private directory
      ansible.builtin.file:
        path: "{{ pgdba_directory.path }}"
        state: absent
      changed_when: false
      when: pgdba_directory.path is defined
