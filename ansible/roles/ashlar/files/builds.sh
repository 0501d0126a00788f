# Prints as JSON which build is installed on this host, which one runs, and which one is in the package $1, if one
# is named. Builds are compared by the SHA-256 of the program: two of them can have the same version.
set -euo pipefail

# Packages without the field are of builds that understand feature level 4.
FIELDS='${Package} ${Version} ${Ashlar-Feature-Level}\n'
LEVEL_UNNAMED=4

digest() {
    sha256sum | cut -d ' ' -f 1
}

format=rpm
[ ! -e /etc/debian_version ] || format=deb

# Each of these prints a package's name, version and feature level.
installed_deb() {
    # An interrupted installation has no version, so that it is repeated.
    [ "$(dpkg-query --show --showformat='${db:Status-Status}' ashlar 2>/dev/null)" != installed ] ||
        dpkg-query --show --showformat="$FIELDS" ashlar
}
installed_rpm() {
    ! rpm --quiet --query ashlar || query_rpm ashlar
}
query_rpm() {
    rpm --query --queryformat '%{NAME} %{VERSION} ' "$@" &&
        rpm --query --provides "$@" | sed -n 's/^ashlar-feature-level = //p'
}

installed='{"version": "", "level": 0, "sha256": ""}'
if [ -e /usr/bin/ashlar ]; then
    read -r _ version level <<<"$("installed_$format")"
    installed="{\"version\": \"$version\", \"level\": ${level:-$LEVEL_UNNAMED}, \"sha256\": \"$(digest </usr/bin/ashlar)\"}"
fi

running=''
pid=$(systemctl show --property MainPID --value ashlar.service)
if [ "$pid" != 0 ] && ! running=$(digest <"/proc/$pid/exe"); then
    # Only a process that has ended meanwhile may be unreadable.
    [ ! -d "/proc/$pid" ]
fi

package=null
if [ $# = 1 ]; then
    case $format in
        deb) fields=$(dpkg-deb --show --showformat="$FIELDS" "$1") ;;
        rpm) fields=$(query_rpm --package "$1") ;;
    esac
    read -r name version level <<<"$fields"
    if [ "$name" != ashlar ]; then
        echo "the package is $name, not ashlar" >&2
        exit 1
    fi
    case $format in
        deb) sha256=$(dpkg-deb --fsys-tarfile "$1" | tar --extract --to-stdout ./usr/bin/ashlar | digest) ;;
        rpm) sha256=$(rpm --query --dump --package "$1" | awk '$1 == "/usr/bin/ashlar" { print $4 }') ;;
    esac
    package="{\"version\": \"$version\", \"level\": ${level:-$LEVEL_UNNAMED}, \"sha256\": \"$sha256\"}"
fi

echo "{\"format\": \"$format\", \"installed\": $installed, \"running\": \"$running\", \"package\": $package}"
