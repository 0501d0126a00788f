---
# Makes the build of `ashlar_package` the installed one, be it newer or older. Needs `ashlar_builds`.
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ ashlar_package }}"
    dest: /var/cache/ashlar.{{ ashlar_builds.format }}
    mode: "0644"
  when: not ashlar_package_is_url

- name: Download the package
  ansible.builtin.get_url:
    url: "{{ ashlar_package }}"
    dest: /var/cache/ashlar.{{ ashlar_builds.format }}
    mode: "0644"
    force: true
  when: ashlar_package_is_url

# A check has no file to look into.
- name: Install the package
  ansible.builtin.apt:
    deb: /var/cache/ashlar.deb
    allow_downgrade: true
  register: ashlar_installed
  when: ashlar_builds.format == "deb" and not ansible_check_mode

# The module does nothing when dpkg lists the version already, whichever program is in the package.
- name: Install it over a package of the same version
  ansible.builtin.command:
    argv: [dpkg, --force-confdef, --force-confold, --install, /var/cache/ashlar.deb]
  changed_when: true
  when: ashlar_builds.format == "deb" and not ansible_check_mode and ashlar_installed is not changed

- name: Install the RPM package # noqa: command-instead-of-module - dnf does not replace a package of the same version
  ansible.builtin.command:
    argv: [rpm, --upgrade, --oldpackage, --replacepkgs, --replacefiles, /var/cache/ashlar.rpm]
  changed_when: true
  when: ashlar_builds.format == "rpm"
