# What packaging/build completes with the list of files. As with the Debian package, nothing starts or restarts a node.
Name: ashlar
Version: %{given_version}
Release: 1
Summary: S3-compatible object store for clusters of machines that you own
License: Apache-2.0
Requires(pre): shadow-utils
Provides: ashlar-feature-level = %{feature_level}

# The binary comes as it is to be packed.
%define debug_package %{nil}
%define __os_install_post %{nil}
%define _build_id_links none
# SHA-256, by which the playbooks compare builds.
%define _binary_filedigest_algorithm 8

%description
Objects are erasure-coded over the drives of all nodes. Each node is one process: this package has its binary, its systemd
unit and a configuration to be completed. It starts no node by itself.

%install
mkdir -p %{buildroot}/var/lib/ashlar
cp -a %{root}/. %{buildroot}

%pre
getent group ashlar >/dev/null || groupadd --system ashlar
getent passwd ashlar >/dev/null ||
    useradd --system --gid ashlar --home-dir /var/lib/ashlar --no-create-home --shell /sbin/nologin ashlar

%post
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    if [ "$1" -gt 1 ] && systemctl --quiet is-active ashlar.service; then
        echo "ashlar: the node goes on with the build before; 'systemctl restart ashlar' starts this one."
    fi
fi

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl --no-reload disable --now ashlar.service || :
fi

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
fi

