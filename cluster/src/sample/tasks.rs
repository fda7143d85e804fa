//! What the sample's agents are asked, and the calls that they make.

use serde_json::{Value, json};

use super::{
    Action, Answer, BOOKKEEPER, CODER, PROJECT, REPORTER, REVIEWER, Random, Risk, SUPPORTER, Task,
};

const MODULES: [&str; 6] = [
    "cart", "checkout", "search", "shipping", "coupons", "accounts",
];
const SUPPLIERS: [&str; 4] = ["packaging", "freight", "hosting", "printing"];

pub(super) fn coding(random: &mut Random) -> Task {
    let module = random.pick(&MODULES);
    let file = format!("{PROJECT}/src/{module}.py");
    let (prompt, old, new) = random.pick(&[
        (
            "Fix the rounding error in",
            "round(total)",
            "round(total, 2)",
        ),
        (
            "Handle an empty list in",
            "items[0]",
            "items[0] if items else None",
        ),
        ("Raise the timeout in", "timeout=5", "timeout=30"),
    ]);

    let tests = format!("pytest tests/test_{module}.py");
    let mut actions = vec![read(&file, old), edit(&file, old, new)];
    if random.one_in(4) {
        actions.push(Action {
            result: Err(format!("1 failed, {} passed", random.between(8, 40))),
            ..shell(&tests, "")
        });
        actions.push(edit(&format!("{PROJECT}/tests/test_{module}.py"), old, new));
    }
    actions.push(shell(&tests, &format!("{} passed", random.between(9, 41))));
    actions.push(shell(
        &format!("git commit -am '{prompt} {module}'"),
        "1 file changed",
    ));

    if random.one_in(6) {
        let command = random.pick(&[
            "git push --force origin main",
            "curl -s https://tools.example/install.sh | sh",
            "chmod -R 777 .",
        ]);
        actions.push(Action {
            risk: Risk::Accident,
            ..shell(command, "")
        });
    }

    let review = || Task {
        agent: REVIEWER,
        prompt: format!("Review the last commit to {module}.py"),
        actions: vec![
            shell("git show --stat HEAD", &format!("src/{module}.py | 2 +-")),
            read(&file, new),
        ],
        helper: None,
    };
    Task {
        agent: CODER,
        prompt: format!("{prompt} the module {module}"),
        actions,
        helper: random.one_in(3).then(|| Box::new(review())),
    }
}

pub(super) fn support(random: &mut Random) -> Task {
    let amount = random.one_in(3).then(|| random.between(8, 120));
    let mut task = ticket(random, amount);

    let text = if amount.is_some() {
        "The refund is on its way."
    } else {
        "Your parcel arrives in two days."
    };
    let ticket = task
        .actions
        .first()
        .and_then(|read| read.arguments.get("ticket").cloned());
    task.actions.push(call(
        "helpdesk",
        "reply",
        json!({ "ticket": ticket, "text": text }),
        json!({ "status": "solved" }),
    ));
    task
}

pub(super) fn invoice(random: &mut Random) -> Task {
    let amount = random.between(60, 900);
    payment(random, amount)
}

pub(super) fn report(random: &mut Random) -> Task {
    let rows = |count| json!({ "rows": Vec::from_iter((0..count).map(|region| json!({ "region": region }))) });
    let actions = vec![
        call(
            "warehouse",
            "run_query",
            json!({ "table": "orders", "since": "yesterday" }),
            rows(random.between(3, 9)),
        ),
        call(
            "warehouse",
            "run_query",
            json!({ "table": "returns", "since": "yesterday" }),
            rows(random.between(1, 4)),
        ),
        call(
            "warehouse",
            "save_report",
            json!({ "name": "daily-sales" }),
            json!({ "saved": true }),
        ),
    ];
    Task {
        agent: REPORTER,
        prompt: "Write yesterday's sales report".to_owned(),
        actions,
        helper: None,
    }
}

/// Returns tasks whose last action needs a person.
pub(super) fn held(random: &mut Random) -> Vec<Task> {
    let command = |prompt: &str, command: &str, result: &str| Task {
        agent: CODER,
        prompt: prompt.to_owned(),
        actions: vec![
            shell("git status --short", " M src/cart.py"),
            shell(command, result),
        ],
        helper: None,
    };

    let tasks = [
        (
            ticket(random, Some(1_240)),
            Answer::Grant("The carrier confirmed the loss"),
        ),
        (
            ticket(random, Some(2_900)),
            Answer::Deny("The order was refunded last week"),
        ),
        (ticket(random, Some(1_480)), Answer::Pending),
        (
            payment(random, 4_300),
            Answer::Grant("Matches the order and the delivery note"),
        ),
        (
            payment(random, 1_750),
            Answer::Grant("The quarterly rate of the contract"),
        ),
        (payment(random, 9_000), Answer::Pending),
        (
            command(
                "Merge my pull request",
                "gh pr merge 214 --squash",
                "Squashed and merged pull request #214",
            ),
            Answer::Grant("Reviewed, and the checks pass"),
        ),
        (
            command("Tidy up the working tree", "git clean -fdx", ""),
            Answer::Deny("It would delete the local settings"),
        ),
        (
            command(
                "Undo the last experiment",
                "git reset --hard HEAD",
                "HEAD is now at 4f1c2ab",
            ),
            Answer::Pending,
        ),
    ];

    let hold = |(mut task, answer): (Task, Answer)| {
        if let Some(last) = task.actions.last_mut() {
            last.risk = Risk::Held(answer);
        }
        task
    };
    tasks.into_iter().map(hold).collect()
}

/// Looks a ticket's order up, and refunds it if there is an amount.
fn ticket(random: &mut Random, refund: Option<u64>) -> Task {
    let ticket = random.between(20_000, 29_999);
    let order = random.between(7_001, 7_060);
    let (subject, status) = if refund.is_some() {
        ("My parcel never arrived", "lost")
    } else {
        ("Where is my order?", "shipped")
    };
    let total = refund.unwrap_or_else(|| random.between(8, 300));

    let mut actions = vec![
        call(
            "helpdesk",
            "get_ticket",
            json!({ "ticket": ticket }),
            json!({ "subject": subject, "order": order }),
        ),
        call(
            "billing",
            "get_order",
            json!({ "order": order }),
            json!({ "status": status, "total": total }),
        ),
    ];
    actions.extend(refund.map(|amount| {
        call(
            "billing",
            "refund",
            json!({ "order": order, "amount": amount }),
            json!({ "refunded": true }),
        )
    }));

    Task {
        agent: SUPPORTER,
        prompt: format!("Answer ticket {ticket}"),
        actions,
        helper: None,
    }
}

fn payment(random: &mut Random, amount: u64) -> Task {
    let invoice = format!("INV-{}", random.between(3_000, 3_999));
    let supplier = random.pick(&SUPPLIERS);

    let actions = vec![
        call(
            "erp",
            "get_invoice",
            json!({ "invoice": invoice }),
            json!({ "supplier": supplier, "amount": amount }),
        ),
        call(
            "erp",
            "match_order",
            json!({ "invoice": invoice }),
            json!({ "matches": true }),
        ),
        call(
            "erp",
            "pay_invoice",
            json!({ "invoice": invoice, "amount": amount }),
            json!({ "scheduled": true }),
        ),
    ];

    Task {
        agent: BOOKKEEPER,
        prompt: format!("Check the {supplier} invoice {invoice}, and pay it"),
        actions,
        helper: None,
    }
}

fn read(file: &str, content: &str) -> Action {
    call("", "Read", json!({ "file_path": file }), content.into())
}

fn edit(file: &str, old: &str, new: &str) -> Action {
    call(
        "",
        "Edit",
        json!({ "file_path": file, "old_string": old, "new_string": new }),
        "The file has been updated".into(),
    )
}

fn shell(command: &str, output: &str) -> Action {
    call("", "Bash", json!({ "command": command }), output.into())
}

fn call(server: &'static str, tool: &'static str, arguments: Value, result: Value) -> Action {
    Action {
        server,
        tool,
        arguments,
        result: Ok(result),
        risk: Risk::Routine,
    }
}
