//! The HTTP port of whole nodes: metrics, health and readiness, as Prometheus, curl and orchestrators
//! ask for them.

use std::io::{Read, Write};
use std::net::TcpStream;

use crate::support::ports::Ports;
use crate::support::reshard::await_settled;
use crate::support::{Cluster, LATER, Node, SOON, call, eventually, finish, netdb, same};

/// The status code and the body of a page.
pub fn get(node: &Node, page: &str) -> Result<(String, String), String> {
    let addr = node.status()?["http_addr"].clone();
    ask(&addr, page)
}

fn ask(addr: &str, page: &str) -> Result<(String, String), String> {
    ask_with(addr, page, "")
}

/// Asks for a page with more headers, each with its line end.
fn ask_with(addr: &str, page: &str, headers: &str) -> Result<(String, String), String> {
    send(
        addr,
        &format!("GET {page} HTTP/1.1\r\nHost: {addr}\r\n{headers}\r\n"),
    )
}

fn send(addr: &str, request: &str) -> Result<(String, String), String> {
    let mut stream = TcpStream::connect(addr).map_err(|error| error.to_string())?;
    stream.set_read_timeout(Some(SOON)).unwrap();
    let sent = stream.write_all(request.as_bytes());
    sent.map_err(|error| error.to_string())?;
    let mut answer = String::new();
    let read = stream.read_to_string(&mut answer);
    read.map_err(|error| error.to_string())?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("no head")?;
    let code = head.split(' ').nth(1).unwrap_or_default();
    Ok((code.to_owned(), body.to_owned()))
}

fn metric(node: &Node, name: &str) -> Result<String, String> {
    let (_, page) = get(node, "/metrics")?;
    let mut lines = page.lines().filter_map(|line| line.rsplit_once(' '));
    let value = lines.find_map(|(known, value)| (known == name).then(|| value.to_owned()));
    value.ok_or_else(|| format!("no {name} in {page}"))
}

#[test]
fn metrics_and_status_show_a_lost_member_and_what_to_do() {
    let mut cluster = Cluster::start(2);
    let first = &cluster.nodes[0];
    assert!(first.log().contains("/metrics"), "{}", first.log());
    eventually("both hold the key", LATER, || {
        first.put("key", "value");
        same(metric(first, "netdb_keys")?.as_str(), "1")?;
        same(metric(&cluster.nodes[1], "netdb_keys")?.as_str(), "1")
    });
    let alive = "netdb_members{state=\"alive\"}";
    assert_eq!(metric(first, alive).unwrap(), "2");
    assert_eq!(
        get(first, "/readyz").unwrap(),
        ("200".to_owned(), "ready\n".to_owned())
    );

    await_settled(&cluster.nodes, LATER);
    cluster.nodes[1].kill();
    let first = &cluster.nodes[0];
    eventually("the loss shows", LATER, || {
        same(
            metric(first, "netdb_members{state=\"failed\"}")?.as_str(),
            "1",
        )?;
        same(metric(first, "netdb_partitions_unserved")?.as_str(), "0")?;
        same(metric(first, "netdb_partitions_degraded")? == "0", false)
    });
    assert_eq!(
        get(first, "/readyz").unwrap().0,
        "200",
        "this node still serves all"
    );
    assert_eq!(get(first, "/readyz?majority").unwrap().0, "200");
    for key in ["a", "b", "c"] {
        first.put(key, "value");
    }
    let members = first.members().unwrap();
    let lags = members
        .iter()
        .filter_map(|member| member["lag_writes"].parse::<u64>().ok());
    let lags: Vec<u64> = lags.collect();
    assert!(lags.len() == 1 && lags[0] >= 3, "{lags:?}");

    let client = first.ports.client.to_string();
    let status = |option: &[&str]| {
        let command = [&["status", "--node", &client], option].concat();
        String::from_utf8(finish(&mut netdb(command), "").stdout).unwrap()
    };
    let check = finish(&mut netdb(["status", "--node", &client, "--check"]), "");
    assert_eq!(check.status.code(), Some(1));
    let said = String::from_utf8_lossy(&check.stdout);
    // The line may first name partitions that were still moving when n2 was last heard.
    let names_lag = |line: &str| line.starts_with("Behind: ") && line.contains("n2 by ");
    assert!(said.lines().any(names_lag), "{said}");
    // A program gets all fields, whatever people get at a terminal.
    assert!(status(&[]).contains("cluster_state"));
    let json: serde_json::Value = serde_json::from_str(&status(&["--json"])).unwrap();
    assert_eq!(json["members_alive"], 1);
    assert_eq!(
        json["http_addr"],
        first.status().unwrap()["http_addr"].as_str()
    );
}

#[test]
fn a_follower_shows_the_primary_and_how_far_all_are_behind() {
    let cluster = Cluster::start(3);
    eventually("a follower knows the group", LATER, || {
        let primary = cluster.nodes[0].status()?["decisions_primary"].clone();
        let node = cluster.nodes.iter().find(|node| node.name != primary);
        let node = node.ok_or("no follower")?;
        same(node.status()?["decisions_voters"].as_str(), "n1,n2,n3")?;
        for member in node.members()? {
            same(member["role"] == "primary", member["name"] == primary)?;
            same(member["behind_entries"].as_str(), "0")?;
        }
        same(metric(node, "netdb_decisions_has_primary")?.as_str(), "1")?;
        same(node.log().contains("primary elected"), true)
    });
    let client = cluster.nodes[1].ports.client.to_string();
    assert!(
        finish(&mut netdb(["status", "--node", &client, "--check"]), "")
            .status
            .success()
    );
    let decisions = |options: &[&str]| {
        let command = [&["decisions", "--node", &client], options].concat();
        finish(&mut netdb(command), "").status.code()
    };
    assert_eq!(decisions(&["--recover"]), Some(2), "nobody can be asked");
    assert_eq!(decisions(&["--recover", "--yes"]), Some(1), "no need");
    assert_eq!(decisions(&["--rule", "each-side"]), Some(0));
    eventually("the rule holds on another node", LATER, || {
        let status = cluster.nodes[2].status()?;
        same(status["decisions_mode"].as_str(), "each-side")
    });
}

#[test]
fn a_taken_http_port_is_refused_and_off_is_off() {
    let mut cluster = Cluster::new();
    let http = Ports::free().client.to_string();
    cluster.add_with(&["--http", &http]);
    assert_eq!(ask(&http, "/healthz").unwrap().0, "200");

    let mut second = cluster.prepare();
    second.more = vec!["--http".to_owned(), http.clone()];
    let refusal = second.start_or_refusal().expect("it must not start");
    assert!(
        refusal.contains(&format!("http address {http} is taken")),
        "{refusal}"
    );

    let quiet = cluster.add_with(&["--http", "off"]);
    assert!(!quiet.log().contains("/metrics"), "{}", quiet.log());
}

#[test]
fn the_page_shows_keys_to_those_who_may_read_them() {
    let mut cluster = Cluster::new();
    cluster.add_with(&["--replicas", "1"]);
    let node = &cluster.nodes[0];
    let addr = node.status().unwrap()["http_addr"].clone();
    node.put("a b", "<b>");
    let connected = || node.status().unwrap()["connected_clients"].clone();
    let clients = connected();
    let json = |page: &str, headers: &str| {
        let (code, body) = ask_with(&addr, page, headers).unwrap();
        assert_eq!(code, "200", "{page}: {body}");
        serde_json::from_str::<serde_json::Value>(&body).unwrap()
    };
    let state = json("/api/state", "");
    assert_eq!(state["status"]["client_access"], "loopback");
    assert_eq!(state["members"][0]["state"], "alive");
    assert_eq!(state["health"]["served"]["is_good"], true);
    assert!(state["info"]["cmdstat_set"].is_string(), "{state}");
    let found = json("/api/keys?match=a*", "");
    assert_eq!(found["keys"][0]["id"], "a%20b");
    let key = json("/api/key?name=a%20b", "");
    assert_eq!(key["content"]["value"]["text"], "<b>");
    assert_eq!(key["explained"]["replicas"][0]["type"], "string");
    assert_eq!(connected(), clients, "the page is no client");
    // A proxy on this machine may pass on requests from anywhere.
    let elsewhere = json("/api/state", "X-Forwarded-For: 192.0.2.1\r\n");
    assert_eq!(elsewhere, serde_json::json!({ "is_well": true }));

    node.call(&["CONFIG", "SET", "requirepass", "sesame"]);
    let login = |text: &str| format!("Authorization: Basic {text}\r\n");
    for headers in [String::new(), login("Ondyb25n")] {
        for page in [
            "/",
            "/api/state",
            "/api/keys?match=*",
            "/api/key?name=a%20b",
        ] {
            let (code, body) = ask_with(&addr, page, &headers).unwrap();
            assert_eq!(code, "401", "{page}: {body}");
        }
    }
    let right = login("OnNlc2FtZQ==") + "X-Forwarded-For: 192.0.2.1\r\n";
    assert_eq!(
        json("/api/state", &right)["info"]["acl_access_denied_auth"],
        "4"
    );
    assert!(
        node.log().contains("wrong user or password"),
        "{}",
        node.log()
    );
}

#[test]
fn metrics_count_lookups_and_refused_logins() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for line in [
        "CONFIG RESETSTAT",
        "SET a 1",
        "GET a",
        "GET b",
        "GET c",
        "AUTH nobody guess",
    ] {
        call(node, line);
    }
    for (name, count) in [
        ("netdb_keyspace_hits_total", "1"),
        ("netdb_keyspace_misses_total", "2"),
        ("netdb_access_denied_total{reason=\"auth\"}", "1"),
    ] {
        assert_eq!(metric(node, name).unwrap(), count, "{name}");
    }
}

#[test]
fn the_page_changes_keys_only_where_and_for_whom_that_is_allowed() {
    const JSON: &str = "Content-Type: application/json\r\n";
    let delete = |node: &Node, headers: &str| {
        let addr = &node.status().unwrap()["http_addr"];
        let body = r#"{"action": "delete"}"#;
        let head = format!(
            "Host: {addr}\r\nContent-Length: {}\r\n{headers}",
            body.len()
        );
        send(
            addr,
            &format!("POST /api/key?name=a HTTP/1.1\r\n{head}\r\n{body}"),
        )
        .unwrap()
    };
    let mut cluster = Cluster::start(1);
    assert!(delete(&cluster.nodes[0], JSON).1.contains("--http-write"));
    let node = cluster.add_with(&["--http-write"]);
    node.put("a", "1");
    call(node, "ACL SETUSER bob on >pw ~* +@read");
    assert_eq!(delete(node, "Content-Type: text/plain\r\n").0, "400");
    for (header, why) in [
        ("Origin: https://example.com", "other web sites"),
        ("Via: 1.1 proxy", "without a password"),
        // bob:no and bob:pw
        ("Authorization: Basic Ym9iOm5v", "log in"),
        ("Authorization: Basic Ym9iOnB3", "NOPERM"),
    ] {
        let (_, answer) = delete(node, &format!("{JSON}{header}\r\n"));
        assert!(answer.contains(why), "{header}: {answer}");
        assert_eq!(node.get("a").unwrap().as_deref(), Some("1"), "{header}");
    }
    assert_eq!(delete(node, JSON).1, "1");
    assert_eq!(node.get("a").unwrap(), None);
}

fn json(node: &Node, page: &str) -> serde_json::Value {
    let (code, body) = get(node, page).unwrap();
    assert_eq!(code, "200", "{body}");
    serde_json::from_str(&body).unwrap()
}

#[test]
fn any_node_shows_the_load_of_all_and_what_their_clients_waited() {
    let mut cluster = Cluster::start(3);
    let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
    let mut client = second.connect();
    let mut run = |lines: &[&str]| {
        client
            .call_all(&Vec::from_iter(
                lines
                    .iter()
                    .map(|line| line.split(' ').map(str::to_owned).collect()),
            ))
            .unwrap()
    };
    // No machine counts so far in a millisecond.
    let slow = "EVAL for\ti=1,2e6\tdo\tend 0";
    run(&["SELECT 2", "CONFIG SET slowlog-log-slower-than 1000", slow]);
    run(&["MULTI", "INCR n", slow, "EXEC"].repeat(3));
    for (command, calls) in [("exec", "3"), ("eval", "4")] {
        assert_eq!(
            metric(
                second,
                &format!("netdb_command_duration_seconds_count{{command=\"{command}\"}}")
            )
            .unwrap(),
            calls
        );
    }
    assert_eq!(
        metric(
            second,
            "netdb_command_duration_seconds_bucket{command=\"exec\",le=\"0.001\"}"
        )
        .unwrap(),
        "0"
    );
    let slow = json(second, "/api/state")["slow"].to_string();
    assert!(
        slow.contains("\"EXEC INCR n EVAL") & slow.contains("\"EVAL "),
        "{slow}"
    );

    run(&["GET hot"; 2_000]);
    let hot = &json(first, "/api/hottest")["keys"][0];
    assert!(hot["name"] == "hot" && hot["db"] == 2, "{hot}");
    let state = json(first, "/api/state");
    let load = state["load"].as_array().unwrap();
    assert_eq!(load.len(), 3);
    assert!(
        load.iter()
            .any(|one| one["name"] == "n2" && one["now"]["clients"] != 0)
    );
    cluster.nodes[2].kill();
    eventually("the history has the load and the loss", LATER, || {
        let load = &json(&cluster.nodes[0], "/api/state?after=0")["load"];
        same(
            load[0]["events"].to_string().contains("n3 has failed."),
            true,
        )?;
        let samples = load[1]["samples"].as_array().ok_or("no samples")?;
        same(
            samples
                .iter()
                .any(|one| one["commands"].as_u64() > Some(50)),
            true,
        )
    });
}

#[test]
fn pages_have_every_element_once_in_any_database() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let fill = "redis.call('select', 3) for n = 1, 250 do redis.call('rpush', 'l', n) redis.call('zadd', 'z', n, n) redis.call('sadd', 's', n) redis.call('xadd', 'x', n, 'f', 'v') end";
    node.call(&["EVAL", fill, "0"]);
    for key in [
        "l",
        "l&reverse=1",
        "z",
        "z&reverse=1",
        "s",
        "x",
        "x&reverse=1",
    ] {
        let (mut seen, mut from) = (Vec::<u64>::new(), Some(String::new()));
        while let Some(place) = from {
            let page = &json(node, &format!("/api/key?db=3&name={key}{place}"))["content"];
            let rows = page["elements"].as_array().unwrap().iter();
            seen.extend(
                rows.flat_map(|row| row[0].as_str().unwrap().replace("-0", "").parse::<u64>()),
            );
            from = page["next"].as_str().map(|next| format!("&from={next}"));
        }
        match key {
            "s" => seen.sort_unstable(),
            "l&reverse=1" | "z&reverse=1" | "x" => seen.reverse(),
            _ => {}
        }
        assert_eq!(seen, Vec::from_iter(1..=250), "{key}");
    }
    assert_eq!(json(node, "/api/largest?db=3&match=*")["seen"], 4);
    assert_eq!(get(node, "/api/keys?db=16&match=*").unwrap().0, "400");
}

#[test]
fn hosts_proxies_and_the_console_are_what_the_operator_has_allowed() {
    let mut cluster = Cluster::new();
    cluster.add_with(&["--http-console", "--http-host", "netdb.example"]);
    cluster.add_with(&["--http-write"]);
    let [open, closed] = [0, 1].map(|n| cluster.nodes[n].status().unwrap()["http_addr"].clone());
    for (addr, host, code) in [
        (&open, "netdb.example", "200"),
        (&closed, "netdb.example", "403"),
        (&closed, &netdb_runtime::full_host_name(), "200"),
    ] {
        assert_eq!(
            send(
                addr,
                &format!("GET /metrics HTTP/1.1\r\nHost: {host}\r\n\r\n")
            )
            .unwrap()
            .0,
            code,
            "{host}"
        );
    }
    for (addr, version, line, code, said) in [
        (&closed, "1.1", "incr n", "403", "--http-console"),
        (&open, "1.0", "incr n", "403", "without a password"),
        (
            &open,
            "1.1",
            "multi",
            "200",
            "each line on a new connection",
        ),
        (&open, "1.1", "leave", "200", "add --yes"),
        (&open, "1.1", "incr n", "200", "1\""),
    ] {
        let body = serde_json::json!({ "line": line }).to_string();
        let head = format!(
            "POST /api/console HTTP/{version}\r\nHost: {addr}\r\nContent-Type: application/json"
        );
        let answer = send(
            addr,
            &format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
        )
        .unwrap();
        assert!(
            answer.0 == code && answer.1.contains(said),
            "{line}: {answer:?}"
        );
    }
}

#[test]
fn the_last_of_three_nodes_goes_on_and_says_that_it_has_no_majority() {
    let mut cluster = Cluster::start(3);
    let code = |node: &Node, page| get(node, page).map(|(code, _)| code);
    eventually("all three have joined", LATER, || {
        let others = &cluster.nodes[1..];
        others
            .iter()
            .try_for_each(|node| same(code(node, "/readyz?majority")?.as_str(), "200"))?;
        same(
            cluster.nodes[0].status()?["decisions_mode"].as_str(),
            "majority",
        )
    });
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    let last = &cluster.nodes[0];
    eventually("it is isolated", LATER, || {
        same(metric(last, "netdb_isolated")?.as_str(), "1")
    });
    assert_eq!(code(last, "/readyz?majority").unwrap(), "503");
    assert_eq!(code(last, "/readyz").unwrap(), "200");
    assert!(
        last.log().contains("cannot reach a majority"),
        "{}",
        last.log()
    );
    let masters = last.call(&["SENTINEL", "MASTERS"]);
    assert_eq!(masters, netdb_resp::Value::Array(Vec::new()));
    last.put("key", "value");
}

#[test]
fn a_new_node_is_ready_only_when_it_has_met_its_seed() {
    let mut cluster = Cluster::new();
    let mut seed = cluster.prepare();
    let mut node = Node::new("late", &seed.cluster, cluster.directory()).seeds([seed.seed()]);
    node.start_first();
    assert!(get(&node, "/readyz").unwrap().1.contains("no seed"));
    seed.start();
    eventually("it is ready", LATER, || {
        same(get(&node, "/readyz")?.0.as_str(), "200")
    });
}

#[test]
fn a_node_that_is_too_far_behind_the_home_is_not_ready() {
    let mut cluster = Cluster::new();
    cluster.add_with(&["--region=eu"]);
    cluster.add_with(&["--region=us", "--max-lag=500ms"]);
    let [home, far] = &cluster.nodes[..] else {
        panic!("two nodes")
    };
    let await_page = |page, words| {
        eventually(words, LATER, || {
            let answer = format!("{:?}", get(far, page)?);
            answer.contains(words).then_some(()).ok_or(answer)
        })
    };
    await_page("/readyz", "\"200\"");
    await_page("/metrics", "netdb_region_lag_seconds{region=");
    home.signal("STOP");
    await_page("/readyz", "--max-lag");
    home.signal("CONT");
    await_page("/readyz", "\"200\"");
}
