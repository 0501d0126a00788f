---
- name: Write the Prometheus targets
  ansible.builtin.template:
    src: targets.yml.j2
    dest: "{{ ashlar_prometheus_targets }}"
    mode: "0644"
  delegate_to: "{{ ashlar_prometheus_host }}"
  become: "{{ ashlar_prometheus_host != 'localhost' }}"
