---
- name: List the remotes
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'remote', 'list'] + ashlar_admin }}"
  register: ashlar_remotes
  changed_when: false

- name: Register the second site as a remote
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'remote', 'add', ashlar_site.name, ashlar_site.url] + options + trust + ashlar_admin }}"
    stdin: "{{ ashlar_site.secret_key }}"
  vars:
    options: [--replace, --kind, ashlar, --secret-file, /dev/stdin, --access-key, "{{ ashlar_site.access_key }}"]
    trust: "{{ ['--ca-file', ashlar_site.ca_file] if ashlar_site.ca_file is defined else [] }}"
  register: ashlar_remote
  changed_when: >-
    ashlar_remote.rc == 0
    and (ashlar_remote.stdout | from_json).remote not in (ashlar_remotes.stdout | from_json).remotes
  failed_when: false
  no_log: true

- name: Report why the remote was not registered
  ansible.builtin.fail:
    msg: "`ashlar_site`: {{ ashlar_remote.stderr }}"
  when: ashlar_remote.rc != 0

- name: Make it the standby
  when: ashlar_site.standby | default(false) | bool
  vars:
    adding:
      - ashlar
      - site
      - add
      - "{{ ashlar_site.name }}"
      - --noncurrent-days={{ ashlar_site.noncurrent_days | default(0) }}
      - --deletes={{ ashlar_site.deletes | default(false) | bool | lower }}
  block:
    # After a failover the roles are the operator's to change.
    - name: Find out what the second site would lose
      ansible.builtin.command:
        argv: "{{ adding + ['--dry-run'] + ashlar_admin }}"
      register: ashlar_pairing
      changed_when: false
      failed_when: ashlar_pairing.rc != 0 and "this site is the standby" not in ashlar_pairing.stderr

    - name: Refuse to overwrite anything there
      ansible.builtin.fail:
        msg: "{{ ashlar_pairing.stderr }}. To accept that, run `ashlar site add {{ ashlar_site.name }}` on a node."
      when: ashlar_pairing.rc == 0 and (ashlar_pairing.stdout | from_json).overwritten | length > 0

    - name: Pair the sites
      ansible.builtin.command:
        argv: "{{ adding + ['--yes'] + ashlar_admin }}"
      changed_when: true
      when: ashlar_pairing.rc == 0 and (ashlar_pairing.stdout | from_json).changed
