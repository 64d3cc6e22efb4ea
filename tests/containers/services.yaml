# Services as compose files and charts have them. `conf` is /config/redis.conf, `login` has the options
# with which another container gets in, and `expect` has commands with a part of their answers.
bare:
  test: [redis-cli, ping]
flags-alone:
  command: --save 60 1 --loglevel warning
  test: redis-cli ping | grep PONG
append-only:
  command: redis-server --appendonly yes --replica-read-only no
  test: [redis-cli, --raw, incr, ping]
password:
  command: redis-server --requirepass secret --appendonly yes --appendfsync always
  test: redis-cli -a secret ping | grep PONG
  login: -a secret
  expect: { config get appendfsync: always }
shell:
  command: [sh, -c, 'redis-server --requirepass "$PASSWORD" --save 20 1']
  environment: { PASSWORD: two words }
  test: redis-cli --no-auth-warning --pass "$PASSWORD" ping | grep -q PONG
  login: -a 'two words'
bash:
  command: [/bin/bash, -c, 'exec redis-server --requirepass "$(cat /config/redis.conf)"']
  conf: secret
  environment: { REDISCLI_AUTH: secret }
  test: '[ "$(redis-cli ping)" = PONG ]'
  login: -a secret
empty-password:
  command: [redis-server, --requirepass, ""]
  test: [redis-cli, -h, localhost, -p, "6379", ping]
joined-words:
  command: [redis-server, --appendonly yes, --maxmemory 64mb]
  test: [redis-cli, ping]
  expect: { config get maxmemory: "67108864" }
cache:
  command: redis-server --maxmemory 512mb --maxmemory-policy allkeys-lru --maxmemory-samples 5
  test: [redis-cli, ping]
  expect: { info memory: "maxmemory_policy:allkeys-lru" }
queue:
  command: redis-server --maxmemory-policy noeviction --databases 1 --save "" --appendonly no
  test: redis-cli info persistence | grep loading:0
port:
  command: redis-server --port 6380 --bind 0.0.0.0 --protected-mode no
  test: [redis-cli, -p, "6380", ping]
  login: -p 6380
valkey:
  command: valkey-server --save 30 1 --loglevel warning
  test: [valkey-cli, ping]
valkey-variable:
  environment: { VALKEY_EXTRA_FLAGS: --maxmemory 128mb --maxmemory-policy volatile-lfu }
  test: valkey-cli ping | grep PONG
  expect: { config get maxmemory-policy: volatile-lfu }
stack-variable:
  environment: { REDIS_ARGS: --requirepass secret }
  test: redis-cli -u redis://default:secret@localhost ping | grep PONG
  login: -a secret
bitnami:
  environment: { REDIS_PASSWORD: secret, REDIS_DISABLE_COMMANDS: "FLUSHDB,FLUSHALL" }
  volume: /bitnami/redis/data
  test: redis-cli -a $REDIS_PASSWORD ping | grep PONG
  login: -a secret
  expect: { flushall: unknown command }
bitnami-script:
  command: /opt/bitnami/scripts/redis/run.sh --maxmemory 100mb
  environment: { ALLOW_EMPTY_PASSWORD: "yes", REDIS_PORT_NUMBER: 7000 }
  volume: /bitnami/redis/data
  test: timeout 5 redis-cli -p $REDIS_PORT_NUMBER ping
  login: -p 7000
own-user:
  user: 1000
  command: redis-server --unixsocket /data/redis.sock --unixsocketperm 770
  test: [redis-cli, -s, /data/redis.sock, ping]
file:
  command: redis-server /config/redis.conf --maxclients 500
  conf: |
    requirepass secret
    # Snapshots
    save 900 1
    save 300 10
    maxclients 100
    tcp-keepalive 300
    notify-keyspace-events Ex
  test: redis-cli -a secret ping | grep PONG
  login: -a secret
  expect: { config get maxclients: "500" }
file-alone:
  command: /config/redis.conf
  conf: |
    user default off
    user app on >secret ~* &* +@all -flushall
    bind * -::*
    daemonize no
    pidfile /var/run/redis_6379.pid
    logfile ""
  test: redis-cli --user app --pass secret ping | grep PONG
  login: --user app -a secret
  expect: { flushall: NOPERM }
file-of-a-chart:
  user: 1000
  command: [redis-server, /config/redis.conf]
  conf: |
    dir /data
    port 6379
    rename-command FLUSHDB ""
    rename-command FLUSHALL ""
    maxmemory 0
    maxmemory-policy volatile-lru
    min-replicas-max-lag 5
    min-replicas-to-write 1
    rdbchecksum yes
    repl-diskless-sync yes
  test: redis-cli role | grep master
  expect: { flushdb: unknown command }
