use super::*;

const FIRST: Duration = Duration::from_secs(5);
const RETRY_POLICY: RetryPolicy = RetryPolicy {
    first: FIRST,
    give_up_after: Duration::from_hours(72),
};

fn answer(status: u16, body: Option<&str>) -> Result<HttpResponse, HttpError> {
    Ok(HttpResponse {
        status,
        retry_after: None,
        body: body.map(|body| body.to_owned().into()),
    })
}

fn verdict(
    protocol: OutletProtocol,
    sent: &Result<HttpResponse, HttpError>,
    key_failures: u32,
) -> String {
    match classify(protocol, sent, key_failures) {
        AttemptOutcome::Delivered => "delivered".to_owned(),
        AttemptOutcome::Retry { error, .. } => format!("again: {error}"),
        AttemptOutcome::DeadLetter { error } => format!("dead letter: {error}"),
        AttemptOutcome::Pause { error } => format!("pause: {error}"),
        AttemptOutcome::Disable { error } => format!("disable: {error}"),
    }
}

#[test]
fn responses_map_to_delivery_verdicts() {
    let refused = |code: &str| format!(r#"{{"err":"{code}","description":"why"}}"#);
    let mut lines = Vec::new();
    for status in [
        200, 202, 204, 301, 307, 401, 403, 404, 408, 410, 413, 425, 429, 500, 503,
    ] {
        let sent = answer(status, None);
        lines.push(format!(
            "{status}: {} | {}",
            verdict(OutletProtocol::SharedSignals, &sent, 0),
            verdict(OutletProtocol::Webhook, &sent, 0)
        ));
    }
    for code in [
        "invalid_request",
        "invalid_key",
        "invalid_issuer",
        "invalid_audience",
        "authentication_failed",
        "access_denied",
        "other",
    ] {
        let sent = answer(400, Some(&refused(code)));
        lines.push(format!(
            "400 {code}: {} | {}",
            verdict(OutletProtocol::SharedSignals, &sent, 0),
            verdict(OutletProtocol::Webhook, &sent, 0)
        ));
    }
    lines.push(format!(
        "400 invalid_key again: {}",
        verdict(
            OutletProtocol::SharedSignals,
            &answer(400, Some(&refused("invalid_key"))),
            1
        )
    ));
    lines.push(format!(
        "400 invalid_key a third time: {}",
        verdict(
            OutletProtocol::SharedSignals,
            &answer(400, Some(&refused("invalid_key"))),
            2
        )
    ));
    lines.push(format!(
        "400 without JSON: {}",
        verdict(OutletProtocol::SharedSignals, &answer(400, Some("no")), 0)
    ));
    lines.push(format!(
        "400 too long: {}",
        verdict(OutletProtocol::SharedSignals, &answer(400, None), 0)
    ));
    lines.push(format!(
        "no answer: {}",
        verdict(
            OutletProtocol::SharedSignals,
            &Err(HttpError::Timeout(FIRST)),
            0
        )
    ));
    insta::assert_snapshot!(lines.join("\n"));
}

/// The retry delays of a message whose every attempt fails at once, until it is given up.
fn pauses(protocol: OutletProtocol, policy: RetryPolicy) -> Vec<Duration> {
    let (mut pauses, mut age) = (Vec::new(), Duration::ZERO);
    for attempts in 1.. {
        let standing = RetryState {
            jti: "0123456789abcdef0123456789abcdef",
            attempts,
            age,
        };
        let Some(pause) = backoff(protocol, standing, policy, None) else {
            break;
        };
        pauses.push(pause);
        age += pause;
    }
    pauses
}

#[test]
fn webhook_is_tried_ten_times() {
    let pauses = pauses(OutletProtocol::Webhook, RETRY_POLICY);
    assert_eq!(pauses.len(), 9);
    // Jitter delays an attempt past its scheduled time, but the next one is measured from the
    // change.
    let mut at = Duration::ZERO;
    let mut point = Duration::ZERO;
    for (pause, standard) in pauses.iter().zip(WEBHOOK_BACKOFF_S) {
        at += *pause;
        point += Duration::from_secs(standard);
        assert!(
            at >= point && at <= point.mul_f64(1.0 + JITTER),
            "{at:?} for {point:?}"
        );
    }
}

#[test]
fn stream_retries_three_days_with_backoff() {
    let pauses = pauses(OutletProtocol::SharedSignals, RETRY_POLICY);
    let seconds: Vec<u64> = pauses.iter().take(12).map(Duration::as_secs).collect();
    for (pause, expected) in seconds
        .iter()
        .zip([5, 10, 20, 40, 80, 160, 320, 640, 1_280, 2_560, 3_600, 3_600])
    {
        assert!(
            *pause >= expected && *pause <= expected + expected / 10,
            "{seconds:?}"
        );
    }
    let whole: Duration = pauses.iter().sum();
    assert!(
        whole >= RETRY_POLICY.give_up_after
            && whole < RETRY_POLICY.give_up_after + Duration::from_mins(67),
        "{whole:?}"
    );
}

#[test]
fn schedule_scales_with_the_first_delay() {
    let quick = RetryPolicy {
        first: Duration::from_millis(50),
        give_up_after: Duration::from_secs(1),
    };
    assert!(
        pauses(OutletProtocol::Webhook, quick)
            .iter()
            .sum::<Duration>()
            < Duration::from_secs(75 * 36 + 1_000)
    );
    assert_eq!(scaled(300, quick.first), Duration::from_secs(3));
    assert!(pauses(OutletProtocol::SharedSignals, quick).len() < 7);
}

#[test]
fn backoff_honors_retry_after_and_has_jitter() {
    let standing = |jti| RetryState {
        jti,
        attempts: 1,
        age: Duration::ZERO,
    };
    let asked = Some(Duration::from_secs(120));
    assert_eq!(
        backoff(
            OutletProtocol::SharedSignals,
            standing("a"),
            RETRY_POLICY,
            asked
        ),
        asked
    );
    assert!(
        backoff(
            OutletProtocol::SharedSignals,
            standing("a"),
            RETRY_POLICY,
            Some(Duration::ZERO)
        )
        .unwrap()
            >= FIRST
    );
    let (late, soon) = (
        RetryState {
            age: Duration::from_secs(60),
            ..standing("a")
        },
        Some(2 * FIRST),
    );
    assert_eq!(
        backoff(OutletProtocol::Slack, late, RETRY_POLICY, soon),
        soon,
        "the schedule alone would wait four minutes"
    );
    let apart: std::collections::BTreeSet<_> = ["a", "b", "c", "d"]
        .map(|jti| backoff(OutletProtocol::Webhook, standing(jti), RETRY_POLICY, None))
        .into();
    assert!(apart.len() > 2, "{apart:?}");
}

#[test]
fn new_leader_resumes_the_schedule() {
    let standing = |hours| RetryState {
        jti: "a",
        attempts: 1,
        age: Duration::from_hours(hours),
    };
    let pause_at = |hours| backoff(OutletProtocol::Webhook, standing(hours), RETRY_POLICY, None);
    // The points lie at 5 s, 5 min 5 s, 35 min 5 s, 2 h 35 min 5 s, 7 h 35 min 5 s and so on.
    assert!(
        pause_at(1).unwrap() >= Duration::from_mins(95)
            && pause_at(1).unwrap() < Duration::from_mins(106)
    );
    assert_eq!(pause_at(76), None);
}
