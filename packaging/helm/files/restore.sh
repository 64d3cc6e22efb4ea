# Restores the backup FILE, or else the newest, with the OPTIONS of `netdb restore`.
set -eu
cd /backups
ls -l
file=${FILE:-$(printf '%s\n' netdb-*.backup | tail -n 1)}
# A pattern among the options is for keys, not for files.
set -f
exec netdb restore ${OPTIONS:---users} "$file"
