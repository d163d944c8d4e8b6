# The first process of the new machine. The machine ends with it: when the pipe from `cargo xtask
# new-machine` closes, or when the time is up. Argument: minutes, or 0 for no limit.

# This is still the host's /proc, so it shows the process id on the host.
read -r process rest </proc/self/stat
echo "$process"

exec 3<&0
timeout "${1}m" cat <&3 >/dev/null &
# Also reaps the orphans that an init process inherits.
wait $!

# Processes in frozen cgroups cannot end. Those of other machines have the id 0 here.
kill -s KILL -- -1 2>/dev/null
find /sys/fs/cgroup -name freezer.state | while read -r state; do
    if find "${state%/*}" -name cgroup.procs -exec grep --no-messages '[1-9]' {} + >/dev/null; then
        echo THAWED >"$state"
    fi
done
