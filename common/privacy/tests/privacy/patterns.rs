//! Operators' pattern files.

use proofline_privacy::Redactor;

#[test]
fn pattern_masks_its_group_if_keyword_occurs() {
    let file = "\u{feff}title = 'ours'\r\n[[rules]]\r\nid = 'acme-key'\r\nregex = '(acme|corp)-(\\d{6})'\r\nsecretGroup = 2\r\nkeywords = ['ACME']\r\n\
                entropy = 3.5\r\n[[rules]]\r\nid = 'key-files'\r\npath = '\\.p12$'\r\n";
    let redactor = Redactor::default().with_patterns(file).unwrap();
    assert_eq!(
        redactor.redact("login acme-123456 PGPASSWORD=x1"),
        "login acme-[REDACTED:acme-key] PGPASSWORD=[REDACTED:password]"
    );
    assert_eq!(redactor.redact("login corp-123456"), "login corp-123456");
}

#[test]
fn invalid_file_error_names_rule_and_reason() {
    for (file, expected) in [
        ("title = 'nothing'", "the file has no pattern"),
        ("[[rules]]\nid = 'a'\nregex = '('", "rule \"a\": "),
        (
            "[[rules]]\nid = 'a'\nregexp = 'x'",
            "rule \"a\": `regex` is missing",
        ),
        (
            "[[rules]]\nid = 'a'\nregex = '(x)'\nsecretGroup = 2",
            "the last group of `regex` is 1",
        ),
        (
            "[[rules]]\nid = 'a; b'\nregex = 'x'",
            "the id appears in the mark",
        ),
        ("[[rules]]\nregex = 'x'", "`id`"),
    ] {
        let error = Redactor::default()
            .with_patterns(file)
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}
