#!/bin/sh
# Starts a container as the images of Redis do: flags or a file alone are those of the server, and the
# server does not run as root.
set -eu

case ${1:--} in
    -* | *.conf) set -- redis-server "$@" ;;
esac
case ${1##*/} in
    redis-server | valkey-server) ;;
    *) exec "$@" ;;
esac

data=/data user=999 group=999
for name in redis valkey; do
    # Bitnami's images have their volume there, and another user.
    if [ -d /bitnami/$name ]; then
        data=/bitnami/$name/data user=1001 group=0
        mkdir -p $data && cd $data
    fi
done

# A container without capabilities cannot change its user.
if [ "$(id -u)" = 0 ] && setpriv --reuid $user --regid $group --clear-groups true 2>/dev/null; then
    # Files that are mounted read-only stay as they are.
    find $data ! -user $user -exec chown -fh $user {} + || true
    exec setpriv --reuid $user --regid $group --clear-groups -- "$@"
fi
exec "$@"
