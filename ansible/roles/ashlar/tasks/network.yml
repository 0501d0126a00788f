---
# Refuses network settings that would cut a node off. Sets `ashlar_route` for keepalived.
- name: Check the virtual address
  when: ashlar_virtual_address | length > 0
  block:
    - name: Find the interface of the virtual address
      ansible.builtin.command:
        argv: [ip, "-4", -json, route, show, match, "{{ ashlar_virtual_address }}", scope, link]
      register: ashlar_route
      changed_when: false
      failed_when: false
      check_mode: false

    - name: Require an unused address in a network of the host
      ansible.builtin.assert:
        that:
          - ashlar_virtual_address is match("([0-9]+[.]){3}[0-9]+$")
          - ashlar_route.rc == 0 and ashlar_route.stdout | from_json | length > 0
          - ashlar_virtual_address != (ashlar_route.stdout | from_json)[0].prefsrc | default("")
        fail_msg: "`ashlar_virtual_address` must be an unused IPv4 address, without a prefix length, in a network of {{ inventory_hostname }}."
        quiet: true

    - name: Require a free port for HAProxy
      ansible.builtin.assert:
        that: ashlar_virtual_port | int > 0 and ashlar_virtual_port | string not in ashlar_ports
        fail_msg: "`ashlar_virtual_port` must be a port that the node does not use itself."
        quiet: true

    - name: Require that other trusted proxies use the PROXY protocol too
      ansible.builtin.assert:
        that: not ashlar_settings.s3.trusted_proxies | default([]) or ashlar_settings.s3.proxy_source | default("") == "proxy-protocol"
        fail_msg: "With `ashlar_virtual_address`, the proxies in `ashlar_settings` need `proxy_source: proxy-protocol`."
        quiet: true

- name: Check the networks of the firewall
  when: ashlar_firewall | bool
  block:
    - name: Find the host's addresses in the cluster networks
      ansible.builtin.command:
        argv: [ip, -oneline, address, show, to, "{{ item }}"]
      loop: "{{ [ashlar_cluster_networks] | flatten }}"
      register: ashlar_inside
      changed_when: false
      check_mode: false

    - name: Require that the firewall admits the host
      ansible.builtin.assert:
        that: wanted in ashlar_inside.results | map(attribute="stdout") | join
        fail_msg: "{{ ashlar_address }} is not in `ashlar_cluster_networks`, so the firewall would cut {{ inventory_hostname }} off."
        quiet: true
      vars:
        # A host may resolve its own name to loopback, so for a name any of its addresses counts.
        wanted: "{{ ' ' ~ ashlar_address ~ '/' if ashlar_address is match('[0-9.]+$') else ' inet' }}"

- name: Require that Prometheus can reach the metrics
  ansible.builtin.assert:
    that: not ashlar_metrics_listen.startswith(("127.", "localhost:", "[::1]"))
    fail_msg: "With `ashlar_prometheus_targets`, `ashlar_metrics_listen` cannot be on loopback."
    quiet: true
  when: ashlar_prometheus_targets | length > 0
