---
# Optional settings of the machine. In a container the files are written, but the clock and the kernel belong to its host.
- name: Check for a container
  ansible.builtin.command: systemd-detect-virt --container
  register: ashlar_container
  changed_when: false
  failed_when: false
  check_mode: false

- name: Install the packages
  ansible.builtin.include_tasks: packages.yml
  vars:
    ashlar_packages: >-
      {{ {"chrony": ashlar_time_sync | bool, "nftables": ashlar_firewall | bool, "logrotate": ashlar_log_rotation | bool}
      | dict2items | selectattr("value") | map(attribute="key") | list }}
  when: ashlar_packages | length > 0

- name: Synchronise the clock
  when: ashlar_time_sync | bool and ashlar_has_packages
  block:
    - name: Configure the time servers
      ansible.builtin.blockinfile:
        path: "{{ '/etc/chrony/chrony.conf' if ashlar_is_debian else '/etc/chrony.conf' }}"
        marker: "# {mark} ashlar"
        block: |-
          {% for server in [ashlar_time_servers] | flatten %}
          server {{ server }} iburst prefer
          {% endfor %}
      register: ashlar_chrony

    - name: Run chrony
      ansible.builtin.systemd_service:
        name: "{{ 'chrony' if ashlar_is_debian else 'chronyd' }}"
        state: "{{ omit if ashlar_container.rc == 0 else 'restarted' if ashlar_chrony is changed else 'started' }}"
        enabled: true

- name: Tune the network stack
  when: ashlar_sysctl | bool
  block:
    - name: Write the sysctl settings
      ansible.builtin.copy:
        src: sysctl.conf
        dest: /etc/sysctl.d/60-ashlar.conf
        mode: "0644"
      register: ashlar_sysctl_file

    - name: Apply the sysctl settings
      ansible.builtin.systemd_service:
        name: systemd-sysctl
        state: restarted
      when: ashlar_sysctl_file is changed and ashlar_container.rc != 0

- name: Trim the file systems weekly
  ansible.builtin.systemd_service:
    name: fstrim.timer
    state: "{{ omit if ashlar_container.rc == 0 else 'started' }}"
    enabled: true
  when: ashlar_fstrim | bool

- name: Rotate the access log
  ansible.builtin.template:
    src: logrotate.j2
    dest: /etc/logrotate.d/ashlar
    mode: "0644"
  when: ashlar_log_rotation | bool

- name: Set up the firewall
  ansible.builtin.include_tasks: firewall.yml
  when: ashlar_firewall | bool
