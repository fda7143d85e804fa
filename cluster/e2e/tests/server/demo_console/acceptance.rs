//! Every name on the demo's pages and in its tables can be typed back.

use std::{collections::BTreeMap, fs};

use proofline_kit::between;
use proofline_text::shell::quote;

use super::{demo, install_browser};
use crate::program::{Place, printed};

/// Where the name of each kind links to.
const LINKS: [(&str, &str); 7] = [
    ("/calls?person=", "person"),
    ("/agent?id=", "agent"),
    ("/entry?index=", "outline"),
    ("/session?id=", "session"),
    ("/calls?resource=", "resource"),
    ("/calls?rule=", "rule"),
    ("/lineage?rule=", "rule"),
];

/// The positions of the command line's columns that have a filter.
const COLUMNS: [(usize, &str); 6] = [
    (2, "person"),
    (3, "agent"),
    (5, "rule"),
    (6, "outcome"),
    (7, "outline"),
    (8, "resource"),
];

#[tokio::test]
async fn every_shown_name_finds_its_call() {
    let place = Place::new();
    install_browser(place.root.path());
    let said = demo(&place).await;
    let address = fs::read_to_string(place.root.path().join("address")).unwrap();

    check_pages(&place, address.split("/?").next().unwrap()).await;
    check_table(&place, printed(&said, "export PROOFLINE_PROFILE")).await;
    place.typed(printed(&said, "proofline-cluster down")).await;
}

async fn check_pages(place: &Place, console: &str) {
    let get = async |path: &str, fields: &str| {
        let line =
            format!("curl -sSG --noproxy '*' --cookie $HOME/cookies '{console}{path}' {fields}");
        place.typed(&line).await.0
    };
    let page = async |path: &str, fields: &str| loop {
        // Without its link, each request would begin to load the page again.
        let mut page = get(path, fields).await;
        while !page.contains("aria-busy=\"false\"") {
            let address = between(&page, "still loading. <a href=\"", "\"").replace("&amp;", "&");
            page = get(&address, "").await;
        }
        if !page.contains("catching up") {
            return page;
        }
    };

    // A name outside the table of calls must find some call.
    let mut names = BTreeMap::new();
    for path in [
        "/?range=30d",
        "/agent",
        "/calls",
        "/calls?verdict=deny",
        "/calls?verdict=held",
        "/calls?outcome=failed",
    ] {
        for row in page(path, "").await.split("<tr").skip(1) {
            let row = row.split("</tr>").next().unwrap();
            let call = row.contains("data-label").then(|| {
                (
                    between(row, "data-key=\"", "\"").to_owned(),
                    between(row, "datetime=\"", "\"").to_owned(),
                )
            });
            for link in row
                .split("href=\"")
                .map(|it| it.split("</a>").next().unwrap())
                .filter(|it| it.contains("<bdi>"))
            {
                if let Some((_, field)) = LINKS.iter().find(|(start, _)| link.starts_with(start)) {
                    let name = between(link, "<bdi>", "</bdi>")
                        .replace("&gt;", ">")
                        .replace("&amp;", "&");
                    names.insert((*field, name), call.clone());
                }
            }
        }
    }
    assert!(names.len() > 100, "{names:?}");

    for ((field, name), call) in names {
        let mut fields = format!("--data-urlencode {field}={}", quote(&name));
        let mut wanted = "href=\"/entry?index=".to_owned();
        if let Some((index, time)) = call {
            fields += &format!(" --data to={}999999Z", time.trim_end_matches('Z'));
            wanted += &format!("{index}&");
        }
        assert!(page("/calls", &fields).await.contains(&wanted), "{fields}");
    }
}

async fn check_table(place: &Place, exports: &str) {
    let table = async |options: &str| {
        place
            .typed(&format!(
                "{exports}; proofline log calls --limit 9999 {options}"
            ))
            .await
            .0
    };

    let denied = table("--verdict deny").await;
    let mut names = BTreeMap::new();
    for line in denied.lines().skip(1) {
        let cells: Vec<_> = line
            .split("  ")
            .map(str::trim)
            .filter(|it| !it.is_empty())
            .collect();
        for (position, option) in COLUMNS {
            // A note in parentheses is no part of the name.
            let cell = cells[position].split(" (+").next().unwrap();
            let cell = cell.split(" (target: ").next().unwrap();
            let shown = cell.split(|it| option == "rule" && it == ' ');
            names.extend(
                shown
                    .filter(|it| *it != "-")
                    .map(|name| ((option, name), cells[0])),
            );
        }
    }
    assert!(names.len() > 15, "{denied}");

    for ((option, name), index) in names {
        let found = table(&format!("--{option}={}", quote(name))).await;
        assert!(found.contains(&format!("\n{index} ")), "--{option} {name}");
    }
}
