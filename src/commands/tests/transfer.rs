//! Backups and restores as commands: their arguments, their steps, and their end.

use super::*;

/// The reply to one step. Which one a node gives depends on the other members, the disk and the
/// size of partitions, so these tests choose it.
pub(super) fn reply(
    node: &Handle,
    request: &TransferRequest,
    is_first: bool,
) -> Result<TransferReply, TransferError> {
    let me = node.operator().status().id;
    Ok(match request {
        TransferRequest::BeginBackup => TransferReply::Begun(Origin {
            partitions: 64,
            hash_seed: u64::MAX,
            taken_ms: 5,
            keys: 6,
        }),
        TransferRequest::NextPiece { partition } => TransferReply::End {
            partition: *partition,
            payload: b"tail".to_vec(),
            unheard: vec![me, NodeId(8)],
        },
        TransferRequest::LayoutOfBackup => TransferReply::CatchingUp(vec![NodeId(8)]),
        TransferRequest::LayoutOfRestore => TransferReply::Layout(Layout {
            here: (0..64).collect(),
            is_one_moment: false,
            owned: [me, NodeId(8)]
                .map(|id| (id, [3, 4, 7].into_iter().collect()))
                .into(),
        }),
        TransferRequest::RestoreEnd { partition: 9, .. } | TransferRequest::RestoreRest => {
            TransferReply::TakingIn
        }
        TransferRequest::RestoreStatus => return Err(TransferError::NotCaughtUp),
        TransferRequest::RestoreRows { partition: 8, .. } if is_first => {
            TransferReply::NotYet(request.clone())
        }
        _ => TransferReply::Ready,
    })
}

#[tokio::test]
async fn words_become_steps() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let begun = peer.call("NETDB BACKUP begin").await.into_pairs().unwrap();
    assert_eq!(field(&begun, "cluster"), &Value::bulk("test"));
    assert_eq!(field(&begun, "node"), &Value::bulk("one"));
    let seed = Value::bulk(u64::MAX.to_string());
    assert_eq!(field(&begun, "hash_seed"), &seed);
    // A member is shown by its name, an unknown node by its id.
    let stranger = NodeId(8).to_string();
    let waits = peer.call("NETDB BACKUP LAYOUT").await;
    assert_eq!(waits, bulks(&["wait", &stranger]));
    let end = peer.call("netdb backup NEXT 5").await;
    assert_eq!(end, bulks(&["end", "5", "tail", "one", &stranger]));

    let begin = format!("NETDB RESTORE BEGIN 64 {}", u64::MAX);
    assert_eq!(peer.call(&begin).await, Value::ok());
    let layout = peer.call("NETDB RESTORE LAYOUT").await;
    let layout = layout.into_pairs().unwrap();
    assert_eq!(field(&layout, "here"), &Value::bulk("0-63"));
    let Value::Array(owned) = field(&layout, "owned") else {
        panic!("{layout:?}");
    };
    let owned: Vec<_> = (owned.iter())
        .map(|owner| owner.clone().into_pairs().unwrap())
        .collect();
    assert_eq!(owned.len(), 2);
    for owner in owned {
        assert_eq!(field(&owner, "partitions"), &Value::bulk("3-4,7"));
        let client = match field(&owner, "name").as_bytes() {
            Some(b"one") => Value::bulk(server.addr.to_string()),
            name => {
                assert_eq!(name, Some(stranger.as_bytes()));
                Value::Null
            }
        };
        assert_eq!(field(&owner, "client"), &client);
    }
    assert_eq!(peer.call("NETDB RESTORE ROWS 63 piece").await, Value::ok());
    assert_eq!(peer.call("NETDB RESTORE end 65535 tail").await, Value::ok());
    let refused = peer.error("NETDB RESTORE STATUS").await;
    assert!(refused.starts_with("TRYAGAIN node has not caught up"));
    let steps = std::mem::take(&mut *server.late.transfers.lock());
    assert_eq!(
        steps,
        [
            TransferRequest::BeginBackup,
            TransferRequest::LayoutOfBackup,
            TransferRequest::NextPiece { partition: 5 },
            TransferRequest::BeginRestore {
                partitions: 64,
                hash_seed: u64::MAX,
            },
            TransferRequest::LayoutOfRestore,
            TransferRequest::RestoreRows {
                partition: 63,
                payload: Bytes::from_static(b"piece"),
            },
            TransferRequest::RestoreEnd {
                partition: 65_535,
                payload: Bytes::from_static(b"tail"),
            },
        ]
    );
}

#[tokio::test]
async fn other_words_are_refused() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    for line in [
        "NETDB BACKUP",
        "NETDB BACKUP sideways",
        "NETDB BACKUP BEGIN now",
        "NETDB BACKUP LAYOUT now",
        "NETDB BACKUP NEXT",
        "NETDB BACKUP NEXT 65536",
        "NETDB BACKUP NEXT one",
        "NETDB RESTORE",
        "NETDB RESTORE BEGIN",
        "NETDB RESTORE BEGIN 65536 0",
        "NETDB RESTORE BEGIN -1 0",
        "NETDB RESTORE BEGIN 1 18446744073709551616",
        "NETDB RESTORE BEGIN 1 seed",
        "NETDB RESTORE ROWS 1",
        "NETDB RESTORE ROWS one piece",
        "NETDB RESTORE ROWS 1 piece more",
        "NETDB RESTORE END 1",
        "NETDB RESTORE STATUS now",
    ] {
        let refused = peer.error(line).await;
        assert!(refused.starts_with("ERR "), "{line}: {refused}");
    }
    assert!(server.late.transfers.lock().is_empty());
}

#[tokio::test]
async fn what_a_connection_began_ends_with_it() {
    let server = Server::with_defaults().await;
    let mut forgotten = server.late.forgotten.subscribe();
    let mut other = server.connect().await;
    let mut peer = server.connect().await;
    other.call("PING").await;
    peer.call("NETDB BACKUP BEGIN").await;
    let id = peer.call("CLIENT ID").await;
    drop(other);
    drop(peer);
    let gone = forgotten.wait_for(|gone| !gone.is_empty());
    let gone = tokio::time::timeout(WAIT_MAX, gone).await.unwrap().unwrap();
    // A client that began no transfer is not reported.
    let gone: Vec<_> = gone.iter().map(|id| Value::Integer(*id as i64)).collect();
    assert_eq!(gone, [id]);
}

/// Other clients can then restore, though the node has not merged this partition yet.
#[tokio::test]
async fn a_client_that_waits_for_a_large_partition_and_goes_is_not_waited_for() {
    let server = Server::with_defaults().await;
    let mut forgotten = server.late.forgotten.subscribe();
    let mut peer = server.connect().await;
    peer.send(b"NETDB RESTORE END 9 piece\r\n").await;
    while !(server.late.transfers.lock()).contains(&TransferRequest::RestoreRest) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    drop(peer);
    let gone = forgotten.wait_for(|gone| !gone.is_empty());
    tokio::time::timeout(WAIT_MAX, gone).await.unwrap().unwrap();
}

/// The disk does not keep up at first, which the client does not notice.
#[tokio::test]
async fn a_step_is_done_once_the_disk_keeps_up() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    assert_eq!(peer.call("NETDB RESTORE ROWS 8 slow").await, Value::ok());
    let steps = std::mem::take(&mut *server.late.transfers.lock());
    let step = TransferRequest::RestoreRows {
        partition: 8,
        payload: Bytes::from_static(b"slow"),
    };
    assert_eq!(steps, [step.clone(), step]);
}
