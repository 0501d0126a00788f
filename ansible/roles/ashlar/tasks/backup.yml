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
  when: ashlar_backup_to | length > 0 and inventory_hostname == groups["ashlar"][0]
  block:
    # What is packed is for its owner alone, as the files in it are.
    - name: Create a temporary file
      ansible.builtin.file:
        path: "{{ ashlar_backup_dir }}.tar.gz"
        state: touch
        owner: root
        group: root
        mode: "0600"

    - name: Archive the backup
      ansible.builtin.command:
        argv: [tar, --create, --gzip, --file, "{{ ashlar_backup_dir }}.tar.gz", --directory, "{{ ashlar_backup_dir }}", .]
      changed_when: true

    - name: Download the archive
      ansible.builtin.fetch:
        src: "{{ ashlar_backup_dir }}.tar.gz"
        dest: "{{ ashlar_backup_to }}/ashlar-metadata.tar.gz"
        flat: true

    - name: Make the archive readable only by its owner
      ansible.builtin.file:
        path: "{{ ashlar_backup_to }}/ashlar-metadata.tar.gz"
        mode: "0600"
      delegate_to: localhost
      become: false
