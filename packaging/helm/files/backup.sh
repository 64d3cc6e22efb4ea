# Old backups go only when the new one is whole.
set -eu
cd /backups
netdb backup --users "netdb-$(date -u +%Y%m%dT%H%M%SZ).backup"
printf '%s\n' netdb-*.backup | head -n "-$KEEP" | xargs -r rm --
