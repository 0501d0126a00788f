# Prints a line of JSON from lsblk, and then a line for each device with its name and its signatures.
# lsblk's own FSTYPE comes from udev, and is empty for a device that udev has not probed.
set -euo pipefail

lsblk --json --bytes --paths --output NAME,TYPE,SIZE,MODEL,SERIAL,TRAN,RO,RM,MOUNTPOINT | tr -s ' \n' ' '
echo
for device in $(lsblk --nodeps --noheadings --paths --output NAME); do
    if signatures=$(wipefs --no-act --json "$device" | tr -s ' \n' ' '); then
        echo "$device $signatures"
    fi
done
