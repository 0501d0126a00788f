# Prints as JSON which build is installed on this host, which one runs, and which one is in the package $1, if one
# is named. Builds are compared by the SHA-256 of the program: two of them can have the same version.
set -euo pipefail

# Packages without the field are of builds that understand feature level 4.
FIELDS='${Package} ${Version} ${Ashlar-Feature-Level}\n'
LEVEL_UNNAMED=4

digest() {
    sha256sum | cut -d ' ' -f 1
}

installed='{"version": "", "level": 0, "sha256": ""}'
if [ -e /usr/bin/ashlar ]; then
    version='' level=''
    # An interrupted installation has no version, so that it is repeated.
    if [ "$(dpkg-query --show --showformat='${db:Status-Status}' ashlar 2>/dev/null)" = installed ]; then
        read -r _ version level < <(dpkg-query --show --showformat="$FIELDS" ashlar)
    fi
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
    fields=$(dpkg-deb --show --showformat="$FIELDS" "$1")
    read -r name version level <<<"$fields"
    if [ "$name" != ashlar ]; then
        echo "the package is $name, not ashlar" >&2
        exit 1
    fi
    sha256=$(dpkg-deb --fsys-tarfile "$1" | tar --extract --to-stdout ./usr/bin/ashlar | digest)
    package="{\"version\": \"$version\", \"level\": ${level:-$LEVEL_UNNAMED}, \"sha256\": \"$sha256\"}"
fi

echo "{\"installed\": $installed, \"running\": \"$running\", \"package\": $package}"
