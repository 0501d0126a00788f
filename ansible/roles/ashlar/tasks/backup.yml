---
- name: Write the nightly job
  ansible.builtin.template:
    src: "{{ item }}.j2"
    dest: /etc/systemd/system/{{ item }}
    owner: root
    group: root
    mode: "0644"
  loop: [ashlar-backup.service, ashlar-backup.timer]

- name: Enable the nightly timer
  ansible.builtin.systemd_service:
    name: ashlar-backup.timer
    state: started
    enabled: true
    daemon_reload: true

- name: Make the service user the owner of the backup directory
  ansible.builtin.file:
    path: "{{ ashlar_backup_dir }}"
    state: directory
    owner: ashlar
    group: ashlar
    mode: u=rwX,go=
    recurse: true
    follow: false

# Returns when the job has ended, and fails if it failed.
- name: Run the nightly job now
  ansible.builtin.systemd_service:
    name: ashlar-backup.service
    state: restarted

- name: Fetch the copy
  when: ashlar_backup_to | length > 0 and inventory_hostname == groups["ashlar"][0] and not ansible_check_mode
  block:
    # With `become`, the fetch module would hold the whole archive in memory. So the login user owns its directory.
    - name: Create a private temporary directory
      ansible.builtin.tempfile:
        state: directory
        path: /var/tmp
      become: false
      register: ashlar_archive_dir

    - name: Archive the backup
      ansible.builtin.command:
        argv: [tar, --create, --gzip, --file, "{{ ashlar_archive_dir.path }}/backup.tar.gz", --directory, "{{ ashlar_backup_dir }}", .]
      changed_when: true

    - name: Give the archive to the login user
      ansible.builtin.file:
        path: "{{ ashlar_archive_dir.path }}/backup.tar.gz"
        owner: "{{ ashlar_archive_dir.owner }}"
        mode: "0600"

    - name: Download the archive
      ansible.builtin.fetch:
        src: "{{ ashlar_archive_dir.path }}/backup.tar.gz"
        dest: "{{ ashlar_backup_to }}/ashlar-metadata.tar.gz"
        flat: true
      become: false

    - name: Make the archive readable only by its owner
      ansible.builtin.file:
        path: "{{ ashlar_backup_to }}/ashlar-metadata.tar.gz"
        mode: "0600"
      delegate_to: localhost
      become: false
  always:
    - name: Remove the temporary directory
      ansible.builtin.file:
        path: "{{ ashlar_archive_dir.path }}"
        state: absent
      when: ashlar_archive_dir.path is defined
