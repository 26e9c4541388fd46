- name: Update the package lists
  ansible.builtin.apt:
    cache_valid_time: 3600
  changed_when: false

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ pgdba_package }}"
    dest: /var/cache/pgdba.deb
    mode: "0644"

# The module apt would install the dependencies first, and Debian's own PostgreSQL and etcd would then take the ports.
- name: Install the packages
  ansible.builtin.command:
    argv: >-
      {{ ['apt-get', 'install', '-y', '/var/cache/pgdba.deb']
         + (['pgbackrest', 'prometheus-postgres-exporter', 'ca-certificates'] if pgdba_role == 'data' else []) }}
  environment: {DEBIAN_FRONTEND: noninteractive, LC_ALL: C.UTF-8}
  register: pgdba_apt
  changed_when: "'Setting up ' in pgdba_apt.stdout"

- name: Disable Debian's exporter, because pgdba runs its own
  ansible.builtin.systemd:
    name: prometheus-postgres-exporter
    enabled: false
    state: stopped
  when: pgdba_role == "data" and not ansible_check_mode
