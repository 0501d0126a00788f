---
# The first host restores the metadata. The archive's shards reach it, and its CA the others, through the control machine.
- name: Look for metadata
  ansible.builtin.stat:
    path: "{{ ashlar_data_dir }}/metadata"
  register: ashlar_metadata

- name: Refuse to discard metadata or secrets by mistake
  ansible.builtin.assert:
    that: ashlar_accept_loss | bool or (ashlar_recovery_key | length > 0 and not ashlar_metadata.stat.exists)
    fail_msg: >-
      {{ inventory_hostname ~ " still has metadata, which may be newer than the archive." if ashlar_metadata.stat.exists else
      "Without `ashlar_recovery_key`, all secret keys and passwords are lost." }}
      Nothing was changed. To restore anyway, add `-e ashlar_accept_loss=true`.
    quiet: true

- name: Require the recovery key and a real run
  ansible.builtin.assert:
    that: not ansible_check_mode and (ashlar_recovery_key | length == 0 or ashlar_recovery_key is abs and ashlar_recovery_key is file)
    fail_msg: "`ashlar_recovery_key` must be the absolute path of a file on the control machine, and a restore has no dry run."
    quiet: true

- name: Install and configure the node
  ansible.builtin.import_tasks: main.yml

- name: Stop the node
  ansible.builtin.systemd_service:
    name: ashlar
    state: stopped

- name: Restore from the drives
  vars:
    first: "{{ ansible_play_hosts | first }}"
    work: "{{ ashlar_work.path }}"
    identity: "{{ ashlar_data_dir }}/restored-identity"
    transit: "{{ hostvars[first].ashlar_transit.path }}"
  block:
    # With `become`, the fetch module would hold the whole file in memory. So the login user owns its directory.
    - name: Create a private temporary directory
      ansible.builtin.tempfile:
        state: directory
        path: /var/tmp
      become: false
      register: ashlar_work

    - name: Create one on the control machine
      ansible.builtin.tempfile:
        state: directory
        path: /var/tmp
      delegate_to: localhost
      become: false
      register: ashlar_transit
      when: inventory_hostname == first

    - name: Send the shards of the archive to the first host
      when: inventory_hostname != first
      block:
        - name: Collect them
          ansible.builtin.command:
            argv: [ashlar, restore, collect, "{{ work }}/shards"]
          changed_when: true

        - name: List the files
          ansible.builtin.find:
            paths: "{{ work }}/shards"
          register: ashlar_collected

        - name: Give them to the login user
          ansible.builtin.file:
            path: "{{ work }}"
            owner: "{{ ashlar_work.owner }}"
            recurse: true

        - name: Download them
          ansible.builtin.fetch:
            src: "{{ item }}"
            dest: "{{ transit }}/shards/"
            flat: true
          loop: "{{ ashlar_collected.files | map(attribute='path') }}"
          become: false

    - name: Restore the metadata on the first host
      when: inventory_hostname == first
      block:
        - name: Upload the shards
          ansible.builtin.copy:
            src: "{{ transit }}/shards"
            dest: "{{ work }}"
            mode: u=rwX,go=
          when: ansible_play_hosts | length > 1

        - name: Upload the recovery key
          ansible.builtin.copy:
            src: "{{ ashlar_recovery_key }}"
            dest: "{{ ashlar_staged }}/"
            mode: "0600"
          diff: false
          register: ashlar_uploaded_key
          when: ashlar_recovery_key | length > 0

        # Without the recovery key, the output has a new secret key of root.
        - name: Replay the archive
          ansible.builtin.command:
            argv: >-
              {{ ["ashlar", "restore", "metadata", "--from-drives", "--json"]
              + ([work ~ "/shards"] if ansible_play_hosts | length > 1 else [])
              + (["--recovery-key", ashlar_uploaded_key.dest] if ashlar_recovery_key else [])
              + (["--to", ashlar_restore_to | string] if ashlar_restore_to else [])
              + (["--yes"] if ashlar_accept_loss | bool else []) }}
          register: ashlar_replayed
          changed_when: true
          failed_when: false
          no_log: true

        - name: Report why nothing was restored
          ansible.builtin.fail:
            msg: "`ashlar restore metadata` on {{ first }}: {{ ashlar_replayed.stderr }} (`-e ashlar_accept_loss=true` gives --yes)"
          when: ashlar_replayed.rc != 0

        - name: Pack the CA and the cluster map
          ansible.builtin.command:
            argv: [tar, --create, --file, "{{ work }}/identity.tar", --directory, "{{ identity }}", .]
          changed_when: true
          when: ansible_play_hosts | length > 1

        - name: Download them to the control machine
          ansible.builtin.fetch:
            src: "{{ work }}/identity.tar"
            dest: "{{ transit }}/"
            flat: true
          when: ansible_play_hosts | length > 1

    - name: Give the other hosts their identities
      when: inventory_hostname != first
      block:
        - name: Unpack the CA and the cluster map
          ansible.builtin.unarchive:
            src: "{{ transit }}/identity.tar"
            dest: "{{ work }}/shards"

        - name: Restore the identity
          ansible.builtin.command:
            argv: [ashlar, restore, node, "{{ work }}/shards"]
          register: ashlar_identity_restored
          changed_when: true

        - name: Report which CA the host has
          ansible.builtin.debug:
            msg: "{{ ashlar_identity_restored.stderr }}"
  always:
    - name: Remove the temporary files
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: "{{ [ashlar_work.path | default(''), ashlar_staged, identity] | select }}"

    - name: Remove those on the control machine
      ansible.builtin.file:
        path: "{{ ashlar_transit.path }}"
        state: absent
      delegate_to: localhost
      become: false
      when: ashlar_transit.path is defined

# On a reinstalled host, the service user may have another number.
- name: Give the data directory and the drives to the service user
  ansible.builtin.command:
    argv: "{{ ['chown', '--recursive', 'ashlar:', ashlar_data_dir] + ashlar_all_drives | map(attribute='path') | list }}"
  changed_when: true

- name: Start the nodes, the restored one first
  ansible.builtin.systemd_service:
    name: ashlar
    state: started
    enabled: true
    daemon_reload: true
  throttle: 1

# Such a host cannot reach the restored node, so the wait below would time out.
- name: Stop if a host has kept its CA
  ansible.builtin.fail:
    msg: "The metadata is restored, and the nodes are started. {{ ashlar_identity_restored.stderr }}"
  when: "'keeps its CA' in ashlar_identity_restored.stderr | default('')"

- name: Wait until the node reports the restore
  ansible.builtin.command:
    argv: "{{ ['ashlar', 'status'] + ashlar_admin }}"
  register: ashlar_status
  until: ashlar_status.rc == 0 and (ashlar_status.stdout | from_json).verdict.restore | default(none) is not none
  retries: "{{ ashlar_wait_seconds }}"
  delay: 1
  changed_when: false

- name: Report the result
  ansible.builtin.debug:
    msg: >-
      {{ (ashlar_status.stdout | from_json).verdict.warnings | map(attribute="what") | list
      + ashlar_replayed.stderr_lines | select("match", "warning: ") | list
      + (["All secret keys are lost: `ashlar user key add` on a node creates new ones."] if result.access_key else [])
      + ["Check your data, and run `ashlar restore confirm` on a node. Then run site.yml and backup.yml."] }}
  vars:
    result: "{{ ashlar_replayed.stdout | from_json }}"
  when: inventory_hostname == ansible_play_hosts | first
