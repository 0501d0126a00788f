---
- name: Write the firewall rules
  ansible.builtin.template:
    src: firewall.nft.j2
    dest: /etc/ashlar/firewall.nft
    mode: "0644"
    validate: nft --check --file %s
  register: ashlar_rules

- name: Write the firewall service
  ansible.builtin.copy:
    src: ashlar-firewall.service
    dest: /etc/systemd/system/ashlar-firewall.service
    mode: "0644"
  register: ashlar_rules_service

- name: Load the firewall rules
  ansible.builtin.systemd_service:
    name: ashlar-firewall
    state: "{{ 'reloaded' if ashlar_rules is changed else 'started' }}"
    enabled: true
    daemon_reload: "{{ ashlar_rules_service is changed }}"
  when: not (ansible_check_mode and ashlar_rules_service is changed)

# A packet has to pass both firewalld and the rules above.
- name: Open the ports in firewalld # noqa: command-instead-of-module - its module is not in ansible-core
  ansible.builtin.shell: |
    systemctl --quiet is-active firewalld || exit 0
    firewall-cmd --quiet --permanent --query-{{ item | quote }} && exit 0
    firewall-cmd --add-{{ item | quote }} && firewall-cmd --permanent --add-{{ item | quote }}
  loop: >-
    {{ ashlar_ports | map("regex_replace", "^(.+)$", "port=\1/tcp") | list
    + (["port=" ~ ashlar_virtual_port ~ "/tcp", "protocol=vrrp"] if ashlar_virtual_address else []) }}
  register: ashlar_opened
  changed_when: ashlar_opened.stdout | default("") | length > 0
  when: not ashlar_is_debian
