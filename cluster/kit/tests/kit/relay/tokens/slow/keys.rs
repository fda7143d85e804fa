//! The key set: who gets into it, how its keys rotate, and when they leave.

use std::{fs, time::Duration};

use proofline_cluster::TENANT;
use proofline_kit::{eventually, prelude::*};
use serde_json::{Value, json};

use super::{ISSUER, KEYS, Site, assert_no_token, key_id, verify};

impl Site {
    async fn until_both_serve(&self, keys: usize) {
        for relay in 0..2 {
            eventually("the relay serves the set", async || {
                self.key_set(relay).await.keys.len() == keys
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_rotate_without_a_gap() {
    let site = Site::start(&["first", "second"], "");
    site.until_both_serve(2).await;
    let old = key_id(&site.ask(0, &json!({})).await["token"]);

    // The file is replaced before its key is registered, which is the wrong order.
    let new = site.kit.json(&[
        "access",
        "token-key",
        "generate",
        &site.kit.path("early.pem"),
    ]);
    fs::rename(site.kit.path("early.pem"), site.kit.path("first.pem")).unwrap();
    let names_key = |_, health: &Value| {
        health["warnings"]
            .to_string()
            .contains(new["key_id"].as_str().unwrap())
    };
    site.relays[0].health_until(names_key).await;
    assert_eq!(key_id(&site.ask(0, &json!({})).await["token"]), old);

    // Every token passes with the keys that the other relay serves at that moment.
    let new = site.add_key("first", "new.pem", &["--rsa"]);
    fs::rename(site.kit.path("new.pem"), site.kit.path("first.pem")).unwrap();
    eventually("the new key signs", async || {
        let answer = site.ask(0, &json!({})).await;
        assert!(verify(answer["token"].as_str().unwrap(), &site.key_set(1).await).is_some());
        tokio::time::sleep(Duration::from_millis(100)).await;
        key_id(&answer["token"]) == new
    })
    .await;

    site.kit.sign(
        "alice",
        &["access", "token-key", "revoke", &old, "--reason", "rotated"],
    );
    site.until_both_serve(2).await;
    assert!(site.key_set(1).await.find(&old).is_none());
    site.claims(&site.ask(0, &json!({})).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_relay_leaves_every_copy_of_the_set() {
    let mut site = Site::start(&["first", "second"], "");
    site.until_both_serve(2).await;
    let answer = site.ask(1, &json!({})).await;
    site.claims(&answer).await;

    // A relay without a cache proves the keys in the earlier log.
    site.kit.end_log();
    site.relays[0].stop();
    fs::remove_dir_all(site.relays[0].config.with_file_name("data")).unwrap();
    site.relays[0].restart();
    site.claims(&site.ask(0, &json!({ "session": "t" })).await)
        .await;

    let signer = site.kit.signer("alice");
    site.kit.json(&[
        "access",
        "collector",
        "revoke",
        "second",
        "--reason",
        "stolen",
        "--signer",
        &signer,
    ]);
    site.until_both_serve(1).await;
    assert_eq!(
        verify(answer["token"].as_str().unwrap(), &site.key_set(1).await),
        None
    );

    let out = site.kit.path("www");
    site.kit
        .json_for_tenant(&["access", "token-key", "list", "--out", &out]);
    for path in [KEYS, "/issuers/acme/.well-known/openid-configuration"] {
        let copy = fs::read_to_string(path.replace("/issuers/acme", &out)).unwrap();
        let (_, served) = site.relays[0]
            .call_as("GET", path, &Value::Null, "Authorization: none\r\n")
            .await;
        assert_eq!(serde_json::from_str::<Value>(&copy).unwrap(), served);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn issuer_and_key_belong_to_one_tenant_and_one_relay() {
    let site = Site::start(&["relay"], "");
    let kit = &site.kit;
    let (alice, bob) = (kit.signer("alice"), kit.signer("bob"));

    let collector_key = kit.path("other.key.pem");
    kit.json(&["access", "keys", "generate", &collector_key]);
    kit.json(&[
        "access",
        "collector",
        "register",
        "other",
        "--key",
        &collector_key,
        "--tenant",
        "globex",
        "--spiffe-id",
        "spiffe://globex.example/relay",
        "--signer",
        &alice,
    ]);
    kit.json(&["access", "token-key", "generate", &kit.path("new.pem")]);

    let revoked = key_id(&site.ask(0, &json!({})).await["token"]);
    site.add_key("relay", "kept.pem", &[]);
    kit.sign(
        "alice",
        &[
            "access",
            "token-key",
            "revoke",
            &revoked,
            "--reason",
            "leaked",
        ],
    );
    assert_no_token(&site.ask(0, &json!({})).await, "registered");

    let elsewhere = "https://globex.example";
    for (file, collector, tenant, issuer, second, said) in [
        ("new.pem.jwk", "relay", TENANT, ISSUER, &alice, "sign"),
        (
            "new.pem.jwk",
            "relay",
            TENANT,
            elsewhere,
            &bob,
            "other token keys",
        ),
        (
            "new.pem.jwk",
            "other",
            "globex",
            ISSUER,
            &bob,
            "another tenant's",
        ),
        (
            "new.pem.jwk",
            "other",
            TENANT,
            ISSUER,
            &bob,
            "collector of the tenant",
        ),
        (
            "new.pem.jwk",
            "other",
            "globex",
            "http://globex.example",
            &bob,
            "https",
        ),
        ("new.pem", "other", "globex", elsewhere, &bob, ".jwk file"),
        (
            "kept.pem.jwk",
            "other",
            "globex",
            elsewhere,
            &bob,
            "was once",
        ),
        ("relay.pem.jwk", "relay", TENANT, ISSUER, &bob, "was once"),
    ] {
        let refused = kit.proofline(&[
            "access",
            "token-key",
            "register",
            &kit.path(file),
            "--collector",
            collector,
            "--tenant",
            tenant,
            "--issuer",
            issuer,
            "--signer",
            &alice,
            "--signer",
            second,
        ]);
        assert!(
            refused.exit_code != 0 && refused.stderr.contains(said),
            "{said}: {refused:?}"
        );
    }

    let (status, _) = site.relays[0]
        .call("GET", "/issuers/globex/jwks.json", &Value::Null)
        .await;
    assert_eq!(status, 404);
}
