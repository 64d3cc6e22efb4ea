//! The end of `netdb --help`.

pub(super) const EXAMPLES: &str = "\
Three nodes on this machine, each in its own terminal; the second and third join the first:
  netdb start
  netdb start
  netdb start

One of three nodes on machines of their own:
  netdb start --listen 10.0.0.2:7979 --seed 10.0.0.1:7979,10.0.0.3:7979 --bootstrap-expect 3 --cluster-key-file key

Any command of the REPL or of Redis, from a script:
  netdb set mykey myvalue
  netdb incr --node 10.0.0.2:7379 visits
  printf 'put a 1\\nget a\\n' | netdb repl

What a fourth node would move, and the progress after it has joined:
  netdb plan --join n4,zone=b
  netdb rebalance watch

Back up a cluster to a file, and restore it:
  netdb backup --node 10.0.0.2:7379 FILE
  netdb restore --node 10.0.0.2:7379 FILE

Move in from a running Redis:
  netdb import redis://10.0.0.9:6379

A node is HOST:PORT, or a URL: redis://[USER][:PASSWORD]@HOST:PORT, with rediss:// for TLS. Process lists show the password
of such a URL; a file of --password-file or the variables NETDB_URL and NETDB_PASSWORD do not.

Exit status: 0 for success, 1 for a failure or a missing key, 2 for a wrong command line.";
