- name: Install pgBackRest and the exporter
  ansible.builtin.apt:
    name: [pgbackrest, prometheus-postgres-exporter, ca-certificates]
    cache_valid_time: 3600
  when: pgdba_role == "data"

- name: Disable Debian's exporter, because pgdba runs its own
  ansible.builtin.systemd:
    name: prometheus-postgres-exporter
    enabled: false
    state: stopped
  when: pgdba_role == "data" and not ansible_check_mode

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ pgdba_package }}"
    dest: /var/cache/pgdba.deb
    mode: "0644"

- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/pgdba.deb
  when: not ansible_check_mode
