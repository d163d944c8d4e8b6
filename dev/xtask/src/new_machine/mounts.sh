# Makes a directory the root of the namespace that this runs in. Argument: the directory.

set -e
mount --bind "$1" "$1"
cd "$1"
mount --bind /dev dev
mount --types devpts --options mode=620,ptmxmode=666 devpts dev/pts
mount --types tmpfs tmpfs dev/shm
mount --types proc proc proc
# With the cgroups below it.
mount --rbind /sys sys
pivot_root . .
umount --lazy .
