//! Access that was removed ends whatever else is wrong with the configuration, and a token reaches
//! only its own server.

use std::{
    convert::Infallible, fs, io::ErrorKind, os::unix::fs::PermissionsExt as _, process::Stdio,
    time::Instant,
};

use axum::{Router, body::Body, routing::get};
use futures::{StreamExt as _, stream};
use proofline_kit::{POLL_INTERVAL, TIMEOUT, program};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::{RelayFixture, Running};

const TOKEN: &str = "leaver-0123456789abcdef";
const LEAVER: &str = "\n[[caller]]\n\
                      name = 'leaver'\n\
                      tenant = 'acme'\n\
                      token_file = 'leaver.token'\n\
                      agents = ['a']\n\
                      subjects = ['s']\n";

async fn until_leaver_gets(relayed: &RelayFixture, status: u16, case: &str) {
    let until = Instant::now() + TIMEOUT;
    while relayed
        .call_as(
            "GET",
            "/mcp",
            &Value::Null,
            &format!("Authorization: Bearer {TOKEN}\r\n"),
        )
        .await
        .0
        != status
    {
        assert!(Instant::now() < until, "{case}: no {status}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn until_warning(relayed: &RelayFixture, expected: &str) {
    relayed
        .health_until(|status, health| {
            status == 200 && health["warnings"].to_string().contains(expected)
        })
        .await;
}

/// Opens a stream as the leaver.
async fn open_stream(relayed: &RelayFixture, path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(relayed.relay.address).await.unwrap();
    let request = format!(
        "GET {path} HTTP/1.1\r\n\
         Host: localhost\r\n\
         Authorization: Bearer {TOKEN}\r\n\
         Connection: close\r\n\
         \r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut status = [0; 12];
    tokio::time::timeout(TIMEOUT, stream.read_exact(&mut status))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(&status, b"HTTP/1.1 200", "{path}");
    stream
}

/// Serves an event stream that never ends, and returns its `[[mcp]]`.
async fn endless_server() -> String {
    let events = || async {
        Body::from_stream(stream::iter([Ok::<_, Infallible>(":\n\n")]).chain(stream::pending()))
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(
        async move { axum::serve(listener, Router::new().route("/mcp", get(events))).await },
    );
    format!(
        "\n[[mcp]]\n\
         name = 'crm'\n\
         tenant = 'acme'\n\
         url = 'http://{address}/mcp'\n\
         token_file = 'token'\n"
    )
}

async fn start_behind(relayed: &mut RelayFixture, web_proxy: &std::net::TcpListener) {
    let mut command = program("proofline-relay");
    command
        .args(["run", "--config"])
        .arg(&relayed.relay.config)
        .stderr(Stdio::null());
    command.env_clear().env(
        "http_proxy",
        format!("http://{}", web_proxy.local_addr().unwrap()),
    );
    relayed.process = Running(command.spawn().unwrap());

    while TcpStream::connect(relayed.relay.address).await.is_err() {
        assert_eq!(
            relayed.process.0.try_wait().unwrap(),
            None,
            "the relay has ended"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_caller_loses_access_despite_errors() {
    let mut relayed = RelayFixture::with_one_node("").await;
    let path = relayed.relay.config.clone();
    let token_file = path.with_file_name("leaver.token");
    let config = fs::read_to_string(&path).unwrap() + &endless_server().await;
    let enrol = || {
        fs::write(&token_file, TOKEN).unwrap();
        fs::set_permissions(&token_file, fs::Permissions::from_mode(0o600)).unwrap();
        fs::write(&path, format!("{config}{LEAVER}")).unwrap();
    };

    // It starts beside a caller without its token file, and one with an unknown key.
    relayed.kill();
    let misspelt = LEAVER.replace("leaver", "new").replace("agents", "agnets");
    fs::write(&path, format!("{config}{misspelt}{LEAVER}")).unwrap();
    let web_proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    start_behind(&mut relayed, &web_proxy).await;
    until_warning(&relayed, "leaver.token is missing").await;
    until_warning(&relayed, "its table cannot be read").await;

    // The configuration, what becomes of the token file, and what health says.
    let missing_map = config.replace("vantage =", "tools = ['missing.toml']\nvantage =");
    let cases = [
        (
            format!("{config}{LEAVER}"),
            Some(""),
            "the token is shorter",
        ),
        (format!("{missing_map}{LEAVER}"), None, "missing.toml"),
        (
            format!("{config}{misspelt}"),
            Some(TOKEN),
            "its table cannot be read",
        ),
        (format!("nonsense\n{config}"), Some(TOKEN), "not in force"),
        (
            format!(
                "nonsense\n{config}{}",
                LEAVER.replace("'leaver'", "'renamed'")
            ),
            Some(TOKEN),
            "it is new",
        ),
        (
            format!("{config}\n[[tenant]]\nid = 'other'\nprofile = 'p'\nlanes = 0\n"),
            Some(TOKEN),
            "`lanes`",
        ),
    ];
    for (text, token, warning) in cases {
        enrol();
        until_leaver_gets(&relayed, 200, "enrolled").await;
        let streams = [
            open_stream(&relayed, "/v1/containments").await,
            open_stream(&relayed, "/mcp/crm").await,
        ];

        fs::write(&path, text).unwrap();
        token
            .map_or_else(
                || fs::remove_file(&token_file),
                |token| fs::write(&token_file, token),
            )
            .unwrap();

        until_leaver_gets(&relayed, 401, warning).await;
        until_warning(&relayed, warning).await;
        assert_eq!(
            relayed.call("GET", "/mcp", &Value::Null).await.0,
            200,
            "the other caller stays: {warning}"
        );
        for mut stream in streams {
            tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut Vec::new()))
                .await
                .unwrap()
                .unwrap();
        }
    }

    enrol();
    until_leaver_gets(&relayed, 200, "enrolled").await;
    relayed
        .health_until(|_, health| health["warnings"].is_null())
        .await;
    fs::remove_file(&path).unwrap();
    until_leaver_gets(&relayed, 401, "no configuration").await;

    web_proxy.set_nonblocking(true).unwrap();
    assert_eq!(
        web_proxy.accept().unwrap_err().kind(),
        ErrorKind::WouldBlock,
        "the server is on loopback"
    );
}

#[test]
fn check_fails_on_a_missing_profile_and_warns_of_a_missing_token() {
    let directory = tempfile::tempdir().unwrap();
    let config = directory.path().join("relay.toml");
    let text = "data_dir = 'data'\n\
                [[tenant]]\nid = 'acme'\nprofile = 'absent.toml'\n\
                [[caller]]\nname = 'support'\ntenant = 'acme'\nagents = ['support']\n\
                subjects = ['00u1']\ntoken_file = 'absent.token'\n";
    std::fs::write(&config, text).unwrap();

    let check = || {
        let mut command = program("proofline-relay");
        command
            .args(["check", "--config"])
            .arg(&config)
            .output()
            .unwrap()
    };
    proofline_kit::expect(&check(), 1, "cannot start with this profile");

    let plan = proofline_cluster::Plan::create(
        &directory.path().join("ledger"),
        1,
        proofline_cluster::Tls::Mutual,
    )
    .unwrap();
    let text = text.replace("absent.toml", plan.profile("admin").to_str().unwrap());
    std::fs::write(&config, text).unwrap();
    let said = String::from_utf8(check().stderr).unwrap();
    assert!(said.contains("\"support\" is disabled"), "{said}");
}
