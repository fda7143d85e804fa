//! The form that exports an audit pack.

use crate::export;
use anyhow::Result;
use maud::html;
use proofline_verifier::frameworks;
use proofline_views::{clock::now_ns, period::Period};

use crate::{
    context::RequestContext,
    html::{self, panel},
    layout::PageContent,
    params::QueryParams,
    view::{Screen, View},
};

/// Quarters that the form suggests.
const QUARTERS: usize = 6;

#[derive(Default)]
pub(super) struct AuditScreen;

impl Screen for AuditScreen {
    const IS_LIVE: bool = false;

    async fn load(_: &View<Self>) -> Result<()> {
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let quarters: Vec<_> = Period::recent_quarters(now_ns()).take(QUARTERS).collect();
        let current = quarters.first().map_or("", String::as_str);
        let chosen = at.flash.typed.all("framework");
        let hidden = QueryParams::single("audit", "pack")
            .and("tenant", &at.tenant)
            .and("back", at.refresh_address());

        let form = html! {
            p {
                "The pack has the evidence, and a CSV file for each table. The report is written \
                         from it, and an auditor writes their own. "
                "It holds no entry of another tenant. A period that has not ended is covered so \
                         far."
            }
            form method="post" action="/export" {
                (html::hidden(&hidden))
                div.fields {
                    label {
                        "Period"
                        input type="text" name="period" value=(at.flash.typed.get("period").unwrap_or(current)) list="quarters" required;
                    }
                    datalist id="quarters" {
                        @for quarter in &quarters {
                            option value=(quarter) {}
                        }
                    }
                    label {
                        "Sample size (optional)"
                        input type="number" name="sample" min="1" max="1000" value=(at.typed("sample")) placeholder="No sample";
                    }
                    (at.field("Seed, chosen by the auditor", "seed", "text", ""))
                    (at.select("Table of all calls", "calls", &[("", "Left out"), ("1", "Included")]))
                    (at.field("Reason (recorded in the log)", "purpose", "text", ""))
                }
                fieldset {
                    legend { "Frameworks (all, if none is selected)" }
                    @for framework in frameworks() {
                        label {
                            input type="checkbox" name="framework" value=(framework.id) checked[chosen.iter().any(|it| it == framework.id)];
                            " " (framework.name)
                        }
                    }
                }
                div.actions {
                    button.primary { "Download audit pack" }
                    button name="report" value="1" { "Download report" }
                }
            }
            p.muted {
                "A period is a quarter, month, half or year, such as 2026-Q4, 2026-10, 2026-H2 or \
                         2026. The auditor checks the pack offline with "
                code { "proofline-verify" }
                ". To tie a sample to a checkpoint that the auditor holds, use the command with "
                code { "--consistent-with" } "."
            }
            (export::how_to_verify(at, "FILE"))
        };

        PageContent {
            title: "Audit".to_owned(),
            body: panel("Audit pack", html! {}, form),
            lines: vec![
                at.line("audit")
                    .option("period", current)
                    .option("out", format!("{current}.audit.zip")),
            ],
        }
    }
}
