//! The relay's TLS listener follows its certificate files.

use std::{fs, process::Command, time::Duration};

use proofline_cluster::RelaySettings;
use proofline_kit::{Kit, Relay, expect, prelude::*, told};

const CURL_UNTRUSTED: i32 = 60;

#[test]
fn listener_follows_its_certificate_from_renewal_to_expiry() {
    let kit = Kit::start();
    for (name, days) in [("old", 2), ("new", 90)] {
        let line = format!(
            "req -x509 -newkey ed25519 -nodes -subj /CN={name} -days {days} -addext \
             subjectAltName=IP:127.0.0.1 -keyout {name}.key -out {name}.pem"
        );
        expect(
            &kit.output(Command::new("openssl").args(line.split(' '))),
            0,
            "",
        );
    }
    let [certificate, key] = ["served.pem", "served.key"].map(|name| kit.path(name));
    fs::copy(kit.path("old.pem"), &certificate).unwrap();
    fs::copy(kit.path("old.key"), &key).unwrap();

    let planned = kit.plan_relay(RelaySettings::default());
    let listen = format!(
        "[listen]\nhosts = ['127.0.0.1']\ntls = {{ certificate = '{certificate}', key = '{key}' }}"
    );
    let config = fs::read_to_string(&planned.config).unwrap();

    // On loopback alone, a relay serves no TLS.
    let config = config.replace("127.0.0.1:", "0.0.0.0:");
    fs::write(&planned.config, config.replace("[listen]", &listen)).unwrap();
    let relay = Relay::start(planned);

    let token = fs::read_to_string(&relay.token).unwrap();
    let get = |trusted, path: &str| {
        kit.output(
            Command::new("curl")
                .args([
                    "--silent",
                    "--include",
                    "--noproxy",
                    "*",
                    "--cacert",
                    trusted,
                    "--oauth2-bearer",
                    token.trim(),
                ])
                .arg(format!("https://{}/{path}", relay.address)),
        )
    };
    let days_left = |trusted| {
        let text = told(&get(trusted, "metrics"));
        let series = "proofline_relay_listener_certificate_ends_seconds";
        let line = text
            .lines()
            .find(|line| line.starts_with(series))
            .expect(&text);
        line.rsplit(' ')
            .next()
            .unwrap()
            .parse::<u64>()
            .unwrap()
            .div_ceil(86_400)
    };
    assert_eq!(days_left("old.pem"), 2);

    fs::copy(kit.path("new.pem"), &certificate).unwrap();
    assert_eq!(days_left("old.pem"), 2);

    fs::copy(kit.path("new.key"), &key).unwrap();
    assert_eq!(days_left("new.pem"), 90);
    expect(&get("old.pem", "metrics"), CURL_UNTRUSTED, "");

    // Only the relay's clock moves, so curl still connects.
    assert!(!told(&get("new.pem", "v1/health")).contains("listener's certificate"));
    for (days, status, text) in [
        (80, "200 OK", "listener's certificate expires in"),
        (11, "503 Service", "certificate_invalid"),
    ] {
        kit.advance(Duration::from_hours(days * 24));
        let health = told(&get("new.pem", "v1/health"));
        assert!(health.contains(status) && health.contains(text), "{health}");
    }
}
