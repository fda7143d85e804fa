//! A value is judged by its name, its neighbors and its own form. `«secret»` marks what must be
//! masked, and `KEY` in such a mark stands for a generated key.

use proofline_privacy::{REDACTION_MARK, Redactor};
use serde_json::{Value, json};

use crate::{secrets::assert_masks, token};

fn assert_texts(redactor: &Redactor, cases: &[&str]) {
    let cases: Vec<String> = cases.iter().map(|case| with_key(case)).collect();
    assert_masks(redactor, &Vec::from_iter(cases.iter().map(String::as_str)));
}

fn assert_texts_in_both_modes(cases: &[&str]) {
    assert_texts(&Redactor::default(), cases);
    assert_texts(&Redactor::default().strict(), cases);
}

fn assert_json(redactor: &Redactor, cases: &[Value]) {
    let hide = |text: &str, open: &str, close: char| {
        let mut parts = text.split(open);
        let first = parts.next().unwrap().to_owned();
        parts.fold(first, |text, part| {
            text + "█" + part.split_once(close).unwrap().1
        })
    };
    for case in cases {
        let case = with_key(&case.to_string());
        let mut value: Value = serde_json::from_str(&case.replace(['«', '»'], "")).unwrap();
        redactor.redact_json(&mut value);
        assert_eq!(
            hide(&value.to_string(), REDACTION_MARK, ']'),
            hide(&case, "«", '»')
        );
    }
}

fn assert_json_in_both_modes(cases: &[Value]) {
    assert_json(&Redactor::default(), cases);
    assert_json(&Redactor::default().strict(), cases);
}

fn with_key(case: &str) -> String {
    case.replace("«KEY»", &format!("«{}»", token("", 24)))
}

#[test]
fn weak_name_masks_a_value_with_the_form_of_a_secret() {
    assert_texts_in_both_modes(&[
        "export AZURE_OPENAI_KEY=«KEY»",
        "MAPS_KEY=«0a1b2c3d4e5f60718293a4b5c6d7e8f9» ./run",
        "DB_PASSWORD_READONLY=«KEY»\n",
        "DB_PASSWORD_REPLICA=«hunter2»",
        "GITHUB_TOKEN_CI: «KEY»",
        "tool --stripe-key «KEY»",
    ]);
    assert_json_in_both_modes(&[json!({ "openaiKey": "«KEY»", "api_key_backup": "«KEY»" })]);
}

#[test]
fn key_of_a_service_is_masked_and_key_of_a_record_is_kept() {
    assert_texts_in_both_modes(&[
        "AZURE_STORAGE_KEY=«Zm9vQmFy/kXq+LwPzRtYvNbMcDeFgHiJkLmNoPqRsTuVwXyZaBcD==»",
        "export ACME_STORAGE_KEY='«KEY»'",
        "STORAGE_KEY=«KEY»",
        "azure_storage_key: «KEY»",
        "COSMOS_PRIMARY_KEY=«KEY» PAGERDUTY_ROUTING_KEY=«KEY»",
        "APP_STORAGE_KEY=user-settings-v2",
        "LOCAL_STORAGE_KEY=aB3dE6gH9jK2mN5pQ8sT ORDER_PRIMARY_KEY=aB3dE6gH9jK2mN5pQ8sT",
    ]);
    assert_json_in_both_modes(&[
        json!({ "azureStorageKey": "«KEY»", "storage_key": "cD4eF7hJ0kL3nP6qR9tU" }),
    ]);
}

#[test]
fn label_of_several_words_masks_a_value_with_the_form_of_a_secret() {
    for label in [
        "Access key",
        "secret access key",
        "Your API Key",
        "Storage account key 2",
        "Recovery key",
        "API key (staging)",
        "Token for the CI",
        "Client secret value",
    ] {
        for form in [
            "LABEL: «KEY»",
            "- **LABEL:** `«KEY»`",
            "**LABEL**: «KEY». Keep it safe",
            "Done. LABEL:\n  «KEY»\n",
            r#"got {"LABEL": "«KEY»"}"#,
        ] {
            assert_texts_in_both_modes(&[&form.replace("LABEL", label)]);
        }
    }
    assert_json_in_both_modes(&[json!({ "Access key": "«KEY»" })]);
}

#[test]
fn label_keeps_prose_and_ids() {
    assert_texts_in_both_modes(&[
        "Access key: rotated yesterday",
        "API key: see https://example.org/keys",
        "Public key: aB3dE6gH9jK2mN5pQ8sT",
        "Primary key: aB3dE6gH9jK2mN5pQ8sT",
        "Access key fingerprint: aB3dE6gH9jK2mN5pQ8sT",
        "Cache restored from key: aB3dE6gH9jK2mN5pQ8sT",
        "store get key=aB3dE6gH9jK2mN5pQ8sT",
    ]);
}

#[test]
fn weak_name_keeps_settings_and_ids() {
    assert_texts_in_both_modes(&[
        "SORT_KEY=created_at THEME_KEY=dark-mode-v2",
        "CACHE_KEY=0a1b2c3d4e5f60718293a4b5c6d7e8f9",
        "STRIPE_PUBLIC_KEY=aB3dE6gH9jK2mN5pQ8sT",
        "PASSWORD_MIN_LENGTH=12 PASSWORD_HASHER=argon2id PASSWORD_RESET=enabled",
        "tool --secret-id aB3dE6gH9jK2mN5pQ8sT --password-stdin registry1",
    ]);
    assert_json_in_both_modes(&[json!({
        "record_key": "aB3dE6gH9jK2mN5pQ8sT",
        "token_id": "aB3dE6gH9jK2mN5pQ8sT",
        "tokenIn": "aB3dE6gH9jK2mN5pQ8sT",
    })]);
}

#[test]
fn long_value_of_a_weak_name_hides_no_secret_inside_it() {
    let filler = "a ".repeat(200);
    assert_texts_in_both_modes(&[&format!("TOKEN_ARGS=\"{filler} --password «hunter2»\"")]);
}

#[test]
fn pair_is_judged_by_its_name() {
    assert_texts_in_both_modes(&[
        "env:\n- name: DB_PASSWORD\n  value: «KEY»\n- name: DB_HOST\n  value: db-1\n",
        "     7\t- name: API_TOKEN\n     8\t  value: \"«abc12345»\"\n",
        r#"got {"name": "DB_PASSWORD", "value": "«letmein»"}"#,
        r#"<add key="ApiKey" value="«k-12345678»"/>"#,
        "deploy ParameterKey=DBPassword,ParameterValue=«hunter2»",
        "aws ssm put-parameter --name /prod/db-password --value «hunter2»",
        "- name: DB_PASSWORD\n  valueFrom:\n    secretKeyRef:\n      name: db-1",
        "- name: DB_PASSWORD_FILE\n  value: db-2.txt",
        "{ name: 'password', value: form.password }",
    ]);
}

#[test]
fn secret_store_command_shows_the_name_and_masks_the_value() {
    assert_texts_in_both_modes(&[
        "gh secret set DB_PASSWORD --body «KEY»",
        "gh secret set DEPLOY -R acme/shop -b '«letmein»'",
        "az keyvault secret set --name db --value «letmein»",
        "aws secretsmanager put-secret-value --secret-id db --secret-string «letmein»",
        "gh secret set DEPLOY --body \"$VALUE\"",
        "gh secret set DEPLOY < file; gh pr create --body fixed",
    ]);
}

#[test]
fn sentence_masks_only_what_looks_like_a_secret() {
    assert_texts_in_both_modes(&[
        "Log in as admin, the password is «KEY»",
        "The password for the staging database is «hunter2». Then deploy.",
        "Set the password to \"«swordfish»\" and the passcode is «4711»",
        "My API key is `«KEY»`",
        "The password is incorrect, and the token is expired.",
        "The password is base64-encoded, and the secret is prod-db-2.",
    ]);
}

#[test]
fn pass_as_a_round_of_work_is_prose() {
    assert_texts_in_both_modes(&[
        "First pass: refactor",
        "Do a second pass: rename",
        "First pass: «hunter2»",
        "user: dana pass: «swordfish»",
    ]);
}

#[test]
fn confirmation_of_a_password_is_masked() {
    assert_json_in_both_modes(&[
        json!({ "new_password": "«KEY»", "password_confirmation": "«KEY»" }),
        json!({ "passwordAgain": "«letmein»" }),
        json!({ "password": "«letmein»", "confirm": "«letmein»" }),
        json!({ "password": "«letmein»", "confirm": "orders" }),
    ]);
}

#[test]
fn cookies_are_masked_in_every_shape() {
    assert_json_in_both_modes(&[
        json!({ "headers": { "Cookie": "theme=dark; sid=«KEY»" } }),
        json!({ "set-cookie": ["sid=«KEY»; Domain=shop.example"] }),
        json!({ "headers": [{ "name": "Cookie", "value": "sid=«KEY»" }] }),
        json!({ "cookies": { "sid": "«KEY»", "theme": "dark" } }),
        json!({ "cookies": [{ "name": "session-id", "value": "«KEY»", "domain": "a.example" }] }),
        json!({ "cookie": "chocolate-chip" }),
    ]);
    assert_texts_in_both_modes(&[
        "curl -d id=12345678 -b 'sid=«KEY»' https://shop.example",
        "curl -b cookies.txt https://shop.example/?id=12345678",
    ]);
}

#[test]
fn form_field_is_judged_by_its_label() {
    assert_json_in_both_modes(&[
        json!({ "element": "Password field", "ref": "e4", "text": "«KEY»" }),
        json!({ "selector": "input[type=password]", "value": "«letmein»" }),
        json!({ "fields": [{ "name": "API key", "type": "textbox", "value": "«KEY»" }] }),
        json!({ "element": "Search field", "text": "aB3dE6gH9jK2mN5pQ8sT" }),
        json!({ "element": "Secret name input", "text": "prod-db-2" }),
        json!({ "name": "Reset your password", "text": "Hello" }),
    ]);
}

#[test]
fn approver_sees_the_target() {
    assert_texts(
        &Redactor::default(),
        &[
            "gcloud secrets versions destroy 3 --secret=prod-db-primary",
            "tool revoke --credential cred-20417",
        ],
    );
    assert_json(
        &Redactor::default(),
        &[
            json!({ "secret": "prod-db-primary" }),
            json!({ "secret": "prod/DB_PASSWORD" }),
            json!({ "credential": "cred-20417" }),
            json!({ "account_key": "ACME-001" }),
            json!({ "from_token": "1INCH", "to_token": "USDC.e" }),
        ],
    );
}

#[test]
fn secret_in_the_position_of_a_target_is_masked() {
    assert_texts_in_both_modes(&[
        "gcloud secrets versions destroy 3 --secret=«KEY»",
        "serve --secret «blue-horse»",
        "tool secrets set db --secret «blue-horse»",
        "SECRET=«blue-horse» ./serve",
    ]);
    assert_json_in_both_modes(&[
        json!({ "secret": "«KEY»", "account_key": "«KEY»", "to_token": "«KEY»" }),
        json!({ "secret": "«s3cr3t-value»" }),
        json!({ "secret": "«abcd-efgh-ijkl-mnop»" }),
        json!({ "client_secret": "«blue-horse»", "env": { "SECRET": "«red-horse»" } }),
        json!({ "username": "dana", "credential": "«blue-horse»" }),
        json!({ "name": "secret", "value": "«blue-horse»" }),
    ]);
}

#[test]
fn result_has_no_target_to_show() {
    let strict = Redactor::default().strict();
    assert_json(&strict, &[json!({ "secret": "«blue-horse»" })]);
}

#[test]
fn copies_of_a_secret_are_masked_in_prompts_and_results() {
    let strict = Redactor::default().strict();
    assert_texts(
        &strict,
        &[
            "Try «hunter2024» first. PASSWORD=«hunter2024»",
            "PASSWORD=«postgres» psql -U postgres",
        ],
    );
    assert_json(
        &strict,
        &[json!({ "log": ["sent «KEY»"], "count": 2, "token": "«KEY»" })],
    );
}

#[test]
fn passing_a_target_as_a_password_does_not_hide_it() {
    assert_texts(
        &Redactor::default(),
        &["PASSWORD=«i-0a1b2c3d4e5f» terminate i-0a1b2c3d4e5f"],
    );
    assert_json(
        &Redactor::default(),
        &[json!({ "password": "«i-0a1b2c3d4e5f»", "instance": "i-0a1b2c3d4e5f" })],
    );
}
