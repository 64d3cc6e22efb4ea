//! A job queue whose node is killed: `cargo run --example job_queue`.
//!
//! Three nodes run as processes of this program. A worker takes jobs from the primary, which is
//! killed halfway. The worker goes on at another node, and every job is done once.

use std::error::Error;
use std::io::{BufRead, BufReader, stdin};
use std::process::{Command, Stdio};
use std::time::Duration;

use netdb::Config;
use netdb::client::Client;
use netdb::resp::Value;

const JOBS: usize = 200;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    if let Some(seed) = std::env::args().nth(1) {
        return serve(&seed).await;
    }
    let (mut nodes, mut seed) = (Vec::new(), String::new());
    for _ in 0..3 {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(&seed).stdin(Stdio::piped());
        let mut process = command.stdout(Stdio::piped()).spawn()?;
        let mut lines = BufReader::new(process.stdout.take().ok_or("no output")?).lines();
        seed = lines.next().ok_or("a node did not start")??;
        nodes.push((process, lines));
    }
    let mut clients = Vec::new();
    for (process, mut lines) in nodes {
        let line = lines.next().ok_or("a node did not join")??;
        let (role, address) = line.split_once(' ').ok_or("no address")?;
        let place = if role == "primary" { clients.len() } else { 0 };
        clients.insert(place, (process, Client::connect(address).await?));
    }

    let (mut process, mut client) = clients.pop().ok_or("no node")?;
    for job in 0..JOBS {
        client.call(&["LPUSH", "jobs", &job.to_string()]).await?;
    }
    loop {
        // A job is in one list or the other, whatever dies in between.
        match client.call(&["RPOPLPUSH", "jobs", "done"]).await {
            Ok(Value::Null) => break,
            Ok(job) if job == Value::text(JOBS / 2) => process.kill()?,
            Ok(Value::Error(error)) => return Err(error.into()),
            Ok(_) => {}
            Err(error) => {
                println!("the primary is killed ({error}); going on at another node");
                (process, client) = clients.pop().ok_or("no node is left")?;
            }
        }
    }
    let done = client.call(&["LRANGE", "done", "0", "-1"]).await?;
    assert_eq!(
        done,
        Value::Array((0..JOBS).rev().map(Value::text).collect())
    );
    println!("{JOBS} jobs are done, each once and in order");
    Ok(())
}

/// Runs a node until the first process ends, which closes the input.
async fn serve(seed: &str) -> Result<(), Box<dyn Error>> {
    std::thread::spawn(|| {
        stdin().lines().next();
        std::process::exit(0)
    });
    let mut config = Config::local();
    config.seeds.extend(seed.parse());
    let node = netdb::start(config).await?;
    let me = node.status();
    println!("{}", me.cluster_addr);
    // Only three voters survive the loss of one.
    let mut client = Client::connect(&me.client_addr.to_string()).await?;
    let primary = loop {
        let status = client.call(&["NETDB", "STATUS"]).await?;
        let fields = status.into_pairs().ok_or("no status")?;
        let field = |name| {
            let (_, value) = fields.iter().find(|(key, _)| *key == Value::bulk(name))?;
            str::from_utf8(value.as_bytes()?).ok()
        };
        if let (Some(voters), Some(primary)) =
            (field("decisions_voters"), field("decisions_primary"))
            && voters.split(',').count() == 3
        {
            break primary.to_owned();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let role = if primary == me.name {
        "primary"
    } else {
        "voter"
    };
    println!("{role} {}", me.client_addr);
    std::future::pending().await
}
