# Runs on the host, beside `cargo xtask new-machine`, and cleans up however that ends: standard input
# is a pipe from it.
# Arguments: the machine's directory, minutes, `new` or `kept`, `remove` or `keep`, and init.sh.

files=$1
exec 9<"${files%/*}"
if ! flock --nonblock 9; then
    echo "another run uses $files, or is still removing it" >&2
    exit 1
fi
if [ "$3" = new ]; then
    rm --recursive --force --one-file-system "$files"
    mkdir "$files"
fi

unshare --mount --pid --fork --kill-child --propagation private sh -c "$5" init "$2"

# Everything in the namespaces has ended by now, and their mounts with it. A cluster that was not
# stopped has left empty cgroups.
clusters=$(find /sys/fs/cgroup -type d -name chatroom-devcluster)
if [ -n "$clusters" ] && [ -z "$(find $clusters -name cgroup.procs -exec cat {} +)" ]; then
    find $clusters -depth -type d -exec rmdir {} +
fi
if [ "$4" = remove ]; then
    echo "    removing $files" >&2
    rm --recursive --force --one-file-system "$files"
fi
