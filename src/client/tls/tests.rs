use std::fs;
use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::BytesMut;
use netdb_config::{AuthClients, TlsClient, TlsConfig, TlsFiles, TlsVersions};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use authority::Authority;

#[path = "../../../tests/support/authority.rs"]
mod authority;

/// Certificates as `openssl` makes them: of version 1, with a key in the older forms of PEM.
///
/// ```text
/// openssl ecparam -name prime256v1 -genkey -out sec1.key
/// openssl genrsa -traditional -out pkcs1.key 2048
/// openssl req -new -key $kind.key -subj /CN=$kind | openssl x509 -req -signkey $kind.key -days 36500 -out $kind.crt
/// ```
const SEC1: [&str; 2] = [
    include_str!("../../../tests/tls/sec1.crt"),
    include_str!("../../../tests/tls/sec1.key"),
];
const PKCS1: [&str; 2] = [
    include_str!("../../../tests/tls/pkcs1.crt"),
    include_str!("../../../tests/tls/pkcs1.key"),
];

fn with(cert: &Path, key: Option<&Path>, ca: Option<&Path>) -> TlsConfig {
    let owned = |path: Option<&Path>| path.map(Path::to_owned);
    TlsConfig {
        client: None,
        files: TlsFiles {
            cert: Some(cert.to_owned()),
            key: owned(key),
            ca: owned(ca),
        },
        auth_clients: AuthClients::Yes,
        ..TlsConfig::default()
    }
}

fn refused(settings: &TlsConfig) -> String {
    Certificates::load(settings).unwrap_err().to_string()
}

#[test]
fn files_are_read_however_they_were_saved() {
    let dir = tempfile::tempdir().unwrap();
    let (cert, key) = (dir.path().join("cert"), dir.path().join("key"));
    let pkcs8 = Authority::new(dir.path(), "ca").sign("pkcs8", &["localhost"]);
    let pkcs8 = pkcs8.map(|file| fs::read_to_string(file).unwrap());
    let pkcs8 = pkcs8.each_ref().map(String::as_str);
    let utf16 = |text: &str| {
        let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
        units.flat_map(u16::to_le_bytes).collect::<Vec<u8>>()
    };
    for texts in [pkcs8, SEC1, PKCS1] {
        for saved in [
            |text: &str| text.as_bytes().to_vec(),
            |text: &str| text.replace('\n', "\r\n").into_bytes(),
            |text: &str| format!("\u{feff}{text}").into_bytes(),
            |text: &str| format!("Bag Attributes\n  name: node\n{text}\nmore\n").into_bytes(),
            utf16,
        ] {
            fs::write(&cert, saved(texts[0])).unwrap();
            fs::write(&key, saved(texts[1])).unwrap();
            Certificates::load(&with(&cert, Some(&key), None))
                .unwrap()
                .unwrap();
        }
        fs::write(&cert, texts.concat()).unwrap();
        Certificates::load(&with(&cert, None, None))
            .unwrap()
            .unwrap();
    }
}

#[test]
fn a_wrong_file_is_refused_with_what_is_right() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &[u8]| {
        let path = dir.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let cert = file("cert", SEC1[0].as_bytes());
    let encrypted =
        b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIIF\n-----END ENCRYPTED PRIVATE KEY-----\n";
    for (key, right) in [
        (
            dir.path().join("none"),
            "does not exist; give the path of a file",
        ),
        (dir.path().to_owned(), "is a directory"),
        (
            file("other", PKCS1[1].as_bytes()),
            "does not belong to the certificate in",
        ),
        (
            file("encrypted", encrypted),
            "openssl pkey -in FILE -out FILE.pem",
        ),
        (
            file("der", b"\x30\x82\x04\xa3\x02"),
            "openssl pkey -inform der",
        ),
        (
            file("empty", b""),
            "has no private key; it needs a line -----BEGIN PRIVATE KEY-----",
        ),
        (file("cut", &SEC1[1].as_bytes()[..200]), "is damaged"),
    ] {
        let words = refused(&with(&cert, Some(&key), None));
        assert!(
            words.starts_with("TLS key file ") && words.contains(right),
            "{words}"
        );
    }
    let key = file("key", SEC1[1].as_bytes());
    let behind = format!("{}{}", PKCS1[0], SEC1[0]);
    for (cert, right) in [
        (
            key.clone(),
            "has no certificate; it needs a line -----BEGIN CERTIFICATE-----",
        ),
        (
            file("cert.der", b"\x30\x82\x04\xa3\x02"),
            "openssl x509 -inform der",
        ),
        (file("behind", behind.as_bytes()), "write it first"),
    ] {
        let words = refused(&with(&cert, Some(&key), None));
        assert!(
            words.starts_with("TLS certificate file ") && words.contains(right),
            "{words}"
        );
    }
    let junk = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let words = refused(&with(&cert, Some(&key), Some(&file("ca", junk))));
    assert!(words.starts_with("TLS authority file "), "{words}");
    let mut only_key = with(&cert, Some(&key), None);
    only_key.files.cert = None;
    assert!(refused(&only_key).ends_with("needs a certificate; give tls_cert"));
}

/// Sends back what it gets until the client ends.
async fn echo(settings: &TlsConfig, socket: TcpStream) -> io::Result<()> {
    let certificates = Certificates::load(settings).unwrap().unwrap();
    let (mut socket, mut tls) = Encryption::accept(&certificates, socket).await?;
    let mut input = BytesMut::new();
    tls.take_input(&mut input);
    loop {
        tls.write(&socket, &mut input)?;
        if tls.unsent() > 0 {
            socket.ready(Interest::WRITABLE).await?;
            continue;
        }
        if poll_fn(|task| tls.poll_read(&mut socket, task, &mut input)).await? == 0 {
            tls.end(&socket);
            return Ok(());
        }
    }
}

/// A client that sends `bytes` to a server with these settings, and what it gets back.
async fn sent_back(settings: &TlsConfig, tls: &TlsClient, bytes: &[u8]) -> Result<Vec<u8>, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let serving = async { echo(settings, listener.accept().await.unwrap().0).await };
    let client = async {
        let socket = TcpStream::connect(addr).await?;
        let stream = connect("localhost", tls, socket).await?;
        let (mut reader, mut writer) = tokio::io::split(stream);
        let sending = async {
            writer.write_all(bytes).await?;
            writer.flush().await
        };
        let mut back = vec![0; bytes.len()];
        let (sent, read) = tokio::join!(sending, reader.read_exact(&mut back));
        read.and(sent)?;
        writer.shutdown().await?;
        assert_eq!(reader.read(&mut [0]).await?, 0, "the end is told");
        Ok(back)
    };
    let both = async { tokio::join!(serving, client) };
    let (served, back) = tokio::time::timeout(Duration::from_secs(60), both)
        .await
        .unwrap();
    if back.is_ok() {
        served.unwrap();
    }
    back.map_err(|error: io::Error| explained(error).to_string())
}

struct Files {
    _dir: tempfile::TempDir,
    authority: Authority,
    node: [PathBuf; 2],
    client: [PathBuf; 2],
    stranger: Authority,
}

fn files() -> Files {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new(dir.path(), "ca");
    Files {
        node: authority.sign("node", &["localhost"]),
        client: authority.sign("client", &[]),
        stranger: Authority::new(dir.path(), "stranger"),
        authority,
        _dir: dir,
    }
}

fn trusting(ca: &Path, own: Option<&[PathBuf; 2]>) -> TlsClient {
    TlsClient {
        files: TlsFiles {
            ca: Some(ca.to_owned()),
            cert: own.map(|[cert, _]| cert.clone()),
            key: own.map(|[_, key]| key.clone()),
        },
        any_name: false,
    }
}

#[tokio::test]
async fn every_byte_arrives_in_both_directions() {
    let files = files();
    let settings = with(&files.node[0], Some(&files.node[1]), None);
    let client = trusting(&files.authority.ca, None);
    for length in [1, 16_384, 16_385, 5_000_000] {
        let bytes: Vec<u8> = (0..length).map(|at: u32| (at % 251) as u8).collect();
        let back = sent_back(&settings, &client, &bytes).await.unwrap();
        assert!(back == bytes, "{length}");
    }
}

#[tokio::test]
async fn both_sides_check_each_other() {
    let files = files();
    let ca = &files.authority.ca;
    let [cert, key] = &files.node;
    let open = with(cert, Some(key), None);
    let strict = with(cert, Some(key), Some(ca));
    let optional = TlsConfig {
        auth_clients: AuthClients::Optional,
        ..strict.clone()
    };
    let foreign = files.stranger.sign("foreign", &[]);
    let (known, unknown) = (
        trusting(ca, Some(&files.client)),
        trusting(ca, Some(&foreign)),
    );
    let (anonymous, doubtful) = (trusting(ca, None), trusting(&files.stranger.ca, None));
    for (settings, client, expected) in [
        (&open, &anonymous, ""),
        (&open, &known, ""),
        (&open, &doubtful, "give the right one with --tls-ca"),
        (&strict, &known, ""),
        (
            &strict,
            &anonymous,
            "it asks for a certificate; give one with --tls-cert",
        ),
        (
            &strict,
            &unknown,
            "it does not accept the certificate of --tls-cert",
        ),
        (&optional, &anonymous, ""),
        (
            &optional,
            &unknown,
            "it does not accept the certificate of --tls-cert",
        ),
    ] {
        let error = sent_back(settings, client, b"x")
            .await
            .err()
            .unwrap_or_default();
        assert!(
            error.contains(expected) && error.is_empty() == expected.is_empty(),
            "{error}"
        );
    }
}

#[tokio::test]
async fn the_name_is_checked_unless_a_node_has_told_the_address() {
    let files = files();
    let [cert, key] = files.authority.sign("elsewhere", &["elsewhere.example"]);
    let settings = with(&cert, Some(&key), None);
    let mut client = trusting(&files.authority.ca, None);
    let error = sent_back(&settings, &client, b"x").await.unwrap_err();
    assert!(error.contains("elsewhere.example"), "{error}");
    client.any_name = true;
    sent_back(&settings, &client, b"x").await.unwrap();
    client.files.ca = Some(files.stranger.ca.clone());
    sent_back(&settings, &client, b"x").await.unwrap_err();
}

#[tokio::test]
async fn only_a_valid_authority_vouches_but_a_named_certificate_is_trusted() {
    let (files, dir) = (files(), tempfile::tempdir().unwrap());
    let flaws: [fn(&mut rcgen::CertificateParams); 5] = [
        |ca| ca.not_after = rcgen::date_time_ymd(2001, 1, 1),
        |ca| ca.not_before = rcgen::date_time_ymd(4000, 1, 1),
        |ca| ca.is_ca = rcgen::IsCa::ExplicitNoCa,
        |ca| ca.is_ca = rcgen::IsCa::NoCa,
        |ca| ca.key_usages = vec![rcgen::KeyUsagePurpose::DigitalSignature],
    ];
    for (number, flaw) in flaws.into_iter().enumerate() {
        let flawed = Authority::changed(dir.path(), "flawed", flaw);
        let signed = flawed.sign("signed", &["localhost"]);
        for (named, is_trusted) in [(&flawed.ca, false), (&signed[0], true)] {
            let as_server = (
                with(&signed[0], Some(&signed[1]), None),
                trusting(named, None),
            );
            let as_client = (
                with(&files.node[0], Some(&files.node[1]), Some(named)),
                trusting(&files.authority.ca, Some(&signed)),
            );
            for (server, client) in [as_server, as_client] {
                let back = sent_back(&server, &client, b"x").await;
                assert_eq!(back.is_ok(), is_trusted, "flaw {number}: {back:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_node_speaks_the_chosen_version() {
    let files = files();
    let client = trusting(&files.authority.ca, None);
    for (versions, spoken) in [
        (TlsVersions::Tls12, rustls::ProtocolVersion::TLSv1_2),
        (TlsVersions::Tls13, rustls::ProtocolVersion::TLSv1_3),
    ] {
        let settings = TlsConfig {
            versions,
            ..with(&files.node[0], Some(&files.node[1]), None)
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await;
        tokio::spawn(async move { echo(&settings, listener.accept().await?.0).await });
        let stream = connect("localhost", &client, socket.unwrap())
            .await
            .unwrap();
        assert_eq!(stream.get_ref().1.protocol_version(), Some(spoken));
    }
}

/// A certificate and its key are replaced one after the other.
#[test]
fn changed_files_are_used_once_they_fit_together() {
    let files = files();
    let [cert, key] = &files.node;
    let certificates = Certificates::load(&with(cert, Some(key), None))
        .unwrap()
        .unwrap();
    let first = certificates.current();
    let is_changed = || !Arc::ptr_eq(&first, &certificates.current());
    certificates.look(false);
    assert!(!is_changed(), "nothing is new");
    let old_key = fs::read(key).unwrap();
    files.authority.sign("node", &["localhost"]);
    let new_key = fs::read(key).unwrap();
    fs::write(key, old_key).unwrap();
    for is_asked in [false, false, true, false] {
        certificates.look(is_asked);
        assert!(!is_changed(), "the key is not the new one");
    }
    fs::write(key, new_key).unwrap();
    certificates.look(false);
    assert!(is_changed());
}

#[tokio::test]
async fn what_is_not_tls_is_told() {
    let files = files();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    let client = trusting(&files.authority.ca, None);
    server.write_all(b"-ERR Protocol error\r\n").await.unwrap();
    let error = connect("localhost", &client, socket).await.unwrap_err();
    assert!(
        error.to_string().contains("it does not speak TLS there"),
        "{error}"
    );
    // A server that gets something else than TLS says so in TLS.
    let mut socket = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    socket.write_all(b"PING\r\n").await.unwrap();
    let settings = with(&files.node[0], Some(&files.node[1]), None);
    let (server, _) = listener.accept().await.unwrap();
    assert!(echo(&settings, server).await.is_err());
    let mut answer = [0; 2];
    socket.read_exact(&mut answer).await.unwrap();
    assert_eq!(answer, [0x15, 0x03]);
}
