//! Where an e-mail address starts, and what only looks like one.

use proofline_privacy::{addresses, has_address};

#[test]
fn apostrophe_in_a_name_belongs_to_the_address() {
    for address in [
        "siobhan.o'connell@acme.example",
        "d’angelo@acme.example",
        "sean.o%27brien%40acme.example",
    ] {
        for text in [format!("mailto:{address}"), format!("to='{address}'")] {
            assert_eq!(Vec::from_iter(addresses(&text)), [address]);
        }
    }
}

#[test]
fn quote_is_not_part_of_the_address() {
    for text in [
        "'dana@acme.example'",
        "send(f'dana@acme.example')",
        "mail -t'dana@acme.example'",
        "?q=to%3D%27dana@acme.example%27",
    ] {
        assert_eq!(Vec::from_iter(addresses(text)), ["dana@acme.example"]);
    }
}

#[test]
fn file_at_a_revision_is_no_address() {
    assert!(!has_address("s3://b/model@main.safetensors"));
    assert!(!has_address("gs://b/orders@latest.parquet"));
}

#[test]
fn file_named_after_an_address_has_one() {
    assert!(has_address("s3://b/dana@acme.example.parquet"));
}
