---
# HAProxy runs on every node. keepalived gives the virtual address to one whose HAProxy is running.
- name: Install HAProxy and keepalived
  ansible.builtin.import_tasks: packages.yml
  vars:
    ashlar_packages: [haproxy, keepalived]

- name: Let HAProxy reach the S3 port under SELinux
  ansible.builtin.shell: test "$(getsebool haproxy_connect_any)" = "haproxy_connect_any --> on" || { echo set; setsebool -P haproxy_connect_any on; }
  register: ashlar_selinux
  changed_when: ashlar_selinux.stdout == "set"
  when: ansible_facts.selinux.status | default("") == "enabled"

- name: Configure HAProxy and keepalived
  ansible.builtin.template:
    src: "{{ item.file }}.j2"
    dest: /etc/{{ item.service }}/{{ item.file }}
    mode: "0644"
    backup: true
    validate: "{{ item.validate }}"
  loop:
    - {service: haproxy, file: haproxy.cfg, validate: haproxy -c -f %s}
    - {service: keepalived, file: keepalived.conf, validate: keepalived --config-test --use-file %s}
  loop_control:
    label: "{{ item.file }}"
  register: ashlar_balancer_files

- name: Start or reload them
  ansible.builtin.systemd_service:
    name: "{{ item.item.service }}"
    state: "{{ 'reloaded' if item is changed else 'started' }}"
    enabled: true
  loop: "{{ ashlar_balancer_files.results }}"
  loop_control:
    label: "{{ item.item.service }}"
  when: ashlar_has_packages

- name: Wait until the virtual address serves
  ansible.builtin.uri:
    url: "{{ 'https' if ashlar_has_tls else 'http' }}://{{ ashlar_virtual_address }}:{{ ashlar_virtual_port }}/-/health/live"
    # The certificate has names, not this address, and the request carries no secret.
    validate_certs: false
    use_proxy: false
    timeout: 3
  register: ashlar_served
  until: ashlar_served.status == 200
  retries: 20
  delay: 1
  when: not ansible_check_mode
