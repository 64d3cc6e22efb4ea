#!/usr/bin/env bash
# Requests per second, CPU per request and memory per key of one netdb node and of a Redis,
# measured alternately with redis-benchmark on loopback, with 100,000 random keys and values of 100
# bytes: in memory, and with every write forced to disk before it is answered; one command in
# flight per connection, and 16. In memory a server that does as little as possible is measured
# too: what the machine allows beside the benchmark (benches/bare). Prints tables in Markdown, with
# the medians of the rounds. Builds the release binary if needed; ends what it starts and leaves
# nothing behind. Needs Linux.
set -euo pipefail

usage() {
    cat <<'TEXT'
usage: scripts/bench-redis.sh [--requests N] [--rounds N] [--clients N] [--tests LIST] [--tls]
                              [--beside PROGRAM]

  --requests N    requests of each test and round (default 100000); a fifth of it for mset and eval,
                  and a tenth where writes are forced to disk
  --rounds N      how often each test is done on either (default 5)
  --clients N     connections at once (default 50)
  --tests LIST    tests of redis-benchmark, divided by commas; eval is a script that reads and
                  writes a key (default: those of set, get, incr, mset, sadd, hset,
                  lpush, lpop, zadd and eval that netdb has)
  --tls           all connections are encrypted; without the bare server, which has no TLS
  --beside PROGRAM  another build of netdb takes the place of the bare server, and the last
                  columns are this build divided by that one

Environment: NETDB_BIN is the program to measure instead of a build of this tree.
Needs redis-server, redis-cli and redis-benchmark (Debian: redis-server, redis-tools), python3, and
openssl with --tls.

TEXT
    sed -n '2,/^set/s/^# //p' "$0"
}

die() {
    printf 'bench-redis.sh: %s\n' "$1" >&2
    exit "${2:-1}"
}

requests=100000 rounds=5 clients=50 tests='' is_tls='' beside=''
while [ $# -gt 0 ]; do
    case $1 in
        -h | --help)
            usage
            exit 0
            ;;
        --requests | --rounds | --clients | --tests | --beside)
            [ $# -gt 1 ] || die "$1 needs a value; see --help" 2
            declare "${1#--}=$2"
            shift 2
            ;;
        --tls)
            is_tls=1
            shift
            ;;
        *) die "no argument is called \`$1\`; see --help" 2 ;;
    esac
done
for number in "$requests" "$rounds" "$clients"; do
    case $number in
        '' | 0* | *[!0-9]*) die "\`$number\` is not a number above 0; see --help" 2 ;;
    esac
done
for tool in redis-server redis-cli redis-benchmark; do
    command -v "$tool" >/dev/null || die "$tool is missing; Debian has it in redis-server and redis-tools"
done

if [ -n "$beside" ]; then
    [ -x "$beside" ] || die "\`$beside\` is no program; see --help" 2
    beside=$(realpath -- "$beside")
fi

cd "$(dirname "${BASH_SOURCE[0]}")/.."
if [ -z "${NETDB_BIN:-}" ]; then
    cargo build --quiet --release --bin netdb
    target=$(cargo metadata --format-version 1 --no-deps | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')
    NETDB_BIN=$target/release/netdb
fi
bin=$NETDB_BIN
if [ -z "$is_tls$beside" ]; then
    bare=$(cargo bench --profile measure --bench replicas --no-run 2>&1 | sed -n 's/^ *Executable .*(\(.*\))$/\1/p')
    [ -n "$bare" ] || die 'the bare server cannot be built: cargo bench --profile measure --bench replicas --no-run'
fi
# What the environment says of other nodes is not for this one.
for variable in ${!NETDB_@}; do unset "$variable"; done

work=$(mktemp -d "${TMPDIR:-/tmp}/netdb-bench.XXXXXX")
pids=()
declare -A pid_at
end_servers() {
    # Both hold nothing that is worth keeping.
    for pid in "${pids[@]}"; do
        kill -KILL "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    pids=()
}
cleanup() {
    status=$?
    trap - EXIT INT TERM
    end_servers
    rm -rf "$work"
    exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# What both servers and the tools of Redis need for TLS: a certificate that is its own authority.
netdb_address=(--client 127.0.0.1:0) redis_address=(--port '{port}') tool_tls=()
if [ -n "$is_tls" ]; then
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=bench \
        -addext 'subjectAltName = IP:127.0.0.1' -keyout "$work/key" -out "$work/cert" \
        2>"$work/openssl.log" || die "openssl makes no certificate: $(cat "$work/openssl.log")"
    netdb_address=(--client off --tls-client 127.0.0.1:0 --tls-cert "$work/cert" --tls-key "$work/key")
    redis_address=(--port 0 --tls-port '{port}' --tls-cert-file "$work/cert"
        --tls-key-file "$work/key" --tls-ca-cert-file "$work/cert" --tls-auth-clients no)
    tool_tls=(--tls --cacert "$work/cert")
fi

answers() { [ "$(redis-cli -h 127.0.0.1 -p "$1" "${tool_tls[@]}" ping 2>/dev/null)" = PONG ]; }

# Starts a node with further arguments; its port is in $netdb_port.
start_netdb() { # program, arguments...
    local program=$1
    shift
    rm -f "$work/netdb.out" && touch "$work/netdb.out"
    "$program" start --no-repl --name bench --cluster "bench-$$" --listen 127.0.0.1:0 \
        "${netdb_address[@]}" "$@" >"$work/netdb.out" 2>"$work/netdb.log" &
    pids+=($!)
    for _ in {1..300}; do
        netdb_port=$(sed -n 's/.* is ready: .*clients [^ ]*:\([0-9]*\).*/\1/p' "$work/netdb.out")
        if [ -n "$netdb_port" ]; then pid_at[$netdb_port]=$! && return; fi
        kill -0 "$!" 2>/dev/null || break
        sleep 0.1
    done
    cat "$work/netdb.log" >&2
    die 'netdb does not start'
}

# Starts a server on a port that nobody has, which is in $port then: the command with the port in
# the place of each {port}.
start_at_port() { # name, command...
    local name=$1
    shift
    for _ in {1..20}; do
        port=$((20000 + RANDOM % 20000))
        if (: <"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then continue; fi
        "${@//'{port}'/$port}" >"$work/$name.log" 2>&1 &
        pids+=($!)
        for _ in {1..50}; do
            if answers "$port"; then pid_at[$port]=$! && return; fi
            kill -0 "$!" 2>/dev/null || break
            sleep 0.1
        done
    done
    cat "$work/$name.log" >&2
    die "$name does not start"
}

# Starts a Redis with further arguments; its port is in $redis_port.
start_redis() {
    mkdir -p "$work/redis"
    start_at_port redis-server redis-server --bind 127.0.0.1 "${redis_address[@]}" \
        --dir "$work/redis" --save '' "$@"
    redis_port=$port
}

# Starts the bare server; its port is in $third_port.
start_bare() {
    start_at_port 'the bare server' "$bare" bare '127.0.0.1:{port}'
    third_port=$port
}

# Starts the other build of netdb with further arguments, in the place of the bare server.
start_beside() {
    local netdb_port
    start_netdb "$beside" "$@"
    third_port=$netdb_port third_tests=''
    # An older build lacks some commands, and redis-benchmark ends at the first error.
    for name in ${tests//,/ }; do
        if [ -n "$(redis-cli -p "$netdb_port" "${tool_tls[@]}" command info "${name%%_*}")" ]; then
            third_tests=${third_tests:+$third_tests,}$name
        fi
    done
}

benchmark() { # port, arguments...
    redis-benchmark -h 127.0.0.1 -p "$1" "${tool_tls[@]}" -c "$clients" -d 100 --csv "${@:2}" 2>/dev/null
}

ask() { redis-cli -h 127.0.0.1 -p "$1" "${tool_tls[@]}" "${@:2}"; }

# The CPU time of a server in nanoseconds, from its CPU clock: /proc/PID/stat counts only whole hundredths of a second.
cpu_of() { # port
    python3 -c 'import sys, time; print(time.clock_gettime_ns(~int(sys.argv[1]) << 3 | 2))' "${pid_at[$1]}"
}

kib_of() { awk '/^RssAnon/ { print $2 }' "/proc/${pid_at[$1]}/status"; }

# One round as a line: server, pipeline, test, requests per second, microseconds of CPU per request.
measure() { # server, port, requests, pipeline, test
    local what=(-t "$5") count=$3 before rate
    local script="redis.call('GET', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])"
    [ "$5" != eval ] || what=(EVAL "$script" 1 key:__rand_int__ xxx)
    case $5 in mset | eval) count=$(((count + 4) / 5)) ;; esac
    before=$(cpu_of "$2")
    rate=$(benchmark "$2" -r 100000 -n "$count" -P "$4" "${what[@]}" | awk -F'","' 'NR == 2 { print $2 }')
    [ -n "$rate" ] || die "redis-benchmark has no test \`$5\`"
    printf '%s\t%s\t%s\t%s\t%se-3\n' "$1" "$4" "${5^^}" "$rate" $((($(cpu_of "$2") - before) / count))
}

# By how many bytes a server grows with each new key.
bytes_per_key() { # port
    local kib keys
    benchmark "$1" -r 1000000000 -n "$requests" -P 16 -t set >/dev/null
    kib=$(kib_of "$1") keys=$(ask "$1" dbsize)
    benchmark "$1" -r 1000000000 -n $((requests * 10)) -P 16 -t set >/dev/null
    echo $((($(kib_of "$1") - kib) * 1024 / ($(ask "$1" dbsize) - keys)))
}

memory_table() {
    printf '\n| server | bytes per key of 16 bytes with a value of 100 |\n|---|--:|\n'
    printf '| %s | %s |\n' netdb "$(bytes_per_key "$netdb_port")" Redis "$(bytes_per_key "$redis_port")"
    [ -z "$beside" ] || printf '| other build | %s |\n' "$(bytes_per_key "$third_port")"
}

table() { # title, requests
    for pipeline in 1 16; do
        for name in ${tests//,/ }; do
            for ((round = 0; round < rounds; round++)); do
                measure netdb "$netdb_port" "$2" "$pipeline" "$name"
                measure redis "$redis_port" "$2" "$pipeline" "$name"
                [[ ,$third_tests, != *,$name,* ]] || measure third "$third_port" "$2" "$pipeline" "$name"
            done
        done
    done >"$work/rounds"
    local third='bare server to Redis'
    [ -z "$beside" ] || third='to the other build'
    printf '\n%s:\n\n| test | in flight | requests/s | to Redis | CPU, µs | to Redis | %s: requests/s | CPU |\n' "$1" "$third"
    printf '|---|--:|--:|--:|--:|--:|--:|--:|\n'
    awk -F'\t' -v beside="${beside:+1}" '
        function median(key, many, sorted, i, j, t) {
            many = split(values[key], sorted, " ")
            for (i = 2; i <= many; i++)
                for (j = i; j > 1 && sorted[j - 1] + 0 > sorted[j] + 0; j--) {
                    t = sorted[j]; sorted[j] = sorted[j - 1]; sorted[j - 1] = t
                }
            return sorted[int((many + 1) / 2)]
        }
        function ratio(one, other, of) {
            one = median(one FS of) + 0; other = median(other FS of) + 0
            return one > 0 && other > 0 ? sprintf("%.2f", one / other) : "–"
        }
        function third(of) { return beside ? ratio("netdb", "third", of) : ratio("third", "redis", of) }
        {
            row = $2 FS $3
            if (!(row in seen)) { seen[row] = 1; rows[++count] = row }
            values[$1 FS "rate" row] = values[$1 FS "rate" row] " " $4
            values[$1 FS "cpu" row] = values[$1 FS "cpu" row] " " $5
        }
        END {
            for (n = 1; n <= count; n++) {
                split(rows[n], part, FS); rate = "rate" rows[n]; cpu = "cpu" rows[n]
                printf "| %s | %d | %d | %s | %.1f | %s | %s | %s |\n", part[2], part[1],
                    median("netdb" FS rate), ratio("netdb", "redis", rate),
                    median("netdb" FS cpu), ratio("netdb", "redis", cpu), third(rate), third(cpu)
            }
        }' "$work/rounds"
}

start_netdb "$bin" --memory
if [ -z "$tests" ]; then
    tests=set,get
    # An unknown command has no row.
    for name in incr mset sadd hset lpush lpop zadd eval; do
        if [ -n "$(redis-cli -p "$netdb_port" "${tool_tls[@]}" command info "$name")" ]; then tests=$tests,$name; fi
    done
fi
start_redis --appendonly no
# Those of the tests that the bare server knows.
third_tests=$(tr , '\n' <<<"$tests" | grep -x 'ping_mbulk\|set\|get' | paste -sd , || true)
[ -z "$is_tls" ] || third_tests=''
if [ -n "$beside" ]; then start_beside --memory; elif [ -n "$third_tests" ]; then start_bare; fi
printf '%s; %s; %s connections, median of %s rounds.\n' \
    "$("$bin" --version)" "$(redis-server --version | cut -d' ' -f1-3)" "$clients" "$rounds"
table "In memory${is_tls:+, with TLS}" "$requests"
end_servers

start_netdb "$bin" --memory
start_redis --appendonly no
[ -z "$beside" ] || start_beside --memory
memory_table
end_servers

third_tests=''
[ -z "$beside" ] || start_beside --data "$work/beside" --durability always
start_netdb "$bin" --data "$work/netdb" --durability always
start_redis --appendonly yes --appendfsync always
table "Each write forced to disk before it is answered${is_tls:+, with TLS}" $(((requests + 9) / 10))
