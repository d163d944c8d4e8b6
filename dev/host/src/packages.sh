# Runs as root. Arguments: the time limit, and the packages to install; without any, only the lists are updated.

set -e
limit=$1
shift
# Debian's packages start their services unless this program forbids it. The tests start servers of their own.
policy=/usr/sbin/policy-rc.d
if [ ! -e $policy ]; then
    trap 'rm --force $policy' EXIT
    trap 'exit 1' HUP INT TERM
    printf '#!/bin/sh\nexit 101\n' >$policy
    chmod 755 $policy
fi
export DEBIAN_FRONTEND=noninteractive
# Without --foreground, Ctrl+C would not reach apt-get.
timeout --foreground "$limit" sh -c '
    apt-get --quiet update || exit
    [ $# = 0 ] || exec apt-get --quiet install --yes --no-install-recommends "$@"' apt "$@"
