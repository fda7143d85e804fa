//! A command file: the first signer downloads it here, and the second reads, signs and submits it.

use anyhow::Result;
use maud::{Html, html};
use proofline_ledger::{Owner, owner_of};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::{command_authority, escape_json};
use proofline_views::{
    clock::now_ns, command_file::CommandFile, describe, rules::changes::RuleChanges,
};

use super::preview::{CommandPreview, PreviewScreen};
use crate::{
    context::RequestContext,
    html::{self, Tone, note, panel, text, time, words},
    layout::PageContent,
    loadable::PageError,
    params::QueryParams,
    shell::CommandLine,
    sign,
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct CommandFileScreen {
    file: Option<Result<CommandFile, PageError>>,
    preview: CommandPreview,
    /// Only for an activation of rules.
    rule_changes: Option<Result<RuleChanges, PageError>>,
}

impl PreviewScreen for CommandFileScreen {
    fn preview(&mut self) -> &mut CommandPreview {
        &mut self.preview
    }
}

impl Screen for CommandFileScreen {
    const IS_LIVE: bool = false;

    async fn load(view: &View<Self>) -> Result<()> {
        let Some(bytes) = &view.flash.file else {
            return Ok(());
        };

        let file = CommandFile::parse(bytes).and_then(|file| {
            file.check_ledger(&view.connection().profile.origin)
                .map(|()| file)
        });
        let action = file
            .as_ref()
            .ok()
            .map(|file| file.action().clone())
            .filter(|action| is_of_tenant(view, action));

        // The button to sign comes with the file, so what it would remove is loaded first.
        if let Ok(activation @ (Action::ActivateRules(_) | Action::ActivateExceptions(_))) =
            file.as_ref().map(CommandFile::action)
        {
            let changes = RuleChanges::from_command(activation, view.connection()).await;
            view.update(|screen| {
                screen.rule_changes = Some(changes.map_err(|error| view.error(&error)))
            });
        }
        view.update(|screen| screen.file = Some(file.map_err(|error| view.error(&error))));

        if let Some(action) = action {
            CommandPreview::load(view, &action).await
        } else {
            Ok(())
        }
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let choose = html! {
            p {
                "Some commands take two people, such as a release. Open the file that the first person gave you. You read it before you sign."
            }
            (at.upload("Command file", "Review file"))
        };
        let body = html! {
            @if let Some(Ok(file)) = &self.file {
                div.columns.signing {
                    div {
                        @if let Some(changes) = &self.rule_changes {
                            (rule_changes(changes))
                        }
                        (content(file))
                        @if is_of_tenant(at, file.action()) {
                            (self.preview.show(at, file.action()))
                        }
                    }
                    (panel("Next step", html! {}, self.next_step(at, file)))
                }
            } @else {
                @if let Some(Err(problem)) = &self.file {
                    (note(Tone::Bad, text(&problem.text)))
                }
                (panel("Open a file", html! {}, choose))
            }
        };

        let lines = [
            "access command show FILE",
            "access command sign FILE --signer OPERATOR=KEYFILE",
            "access command submit FILE",
        ]
        .map(CommandLine::new)
        .into();
        PageContent {
            title: "Sign a command file".to_owned(),
            body,
            lines,
        }
    }
}

/// A preview covers the page's tenant, so it is not shown for another tenant's command.
fn is_of_tenant(at: &RequestContext, action: &v1::command::Action) -> bool {
    !matches!(owner_of(action), Owner::Tenant(tenant) if tenant != at.tenant)
}

fn rule_changes(changes: &Result<RuleChanges, PageError>) -> Html {
    let body = match changes {
        Ok(changes) => html! {
            @if let Some(warning) = changes.warning() {
                (note(Tone::Bad, html! { "Warning: " (warning) "." }))
            }
            dl {
                @for (label, names) in changes.rows() {
                    dt { (label) }
                    dd { (text(&names)) }
                }
            }
        },
        Err(problem) => note(
            Tone::Bad,
            html! {
                "This command replaces rules or exceptions. What it removes could not be checked: "
                (text(&problem.text))
            },
        ),
    };
    panel("Changes to the rules in force", html! {}, body)
}

fn content(file: &CommandFile) -> Html {
    let (role, needed) = command_authority(file.action());
    let body = html! {
        p.lead { (text(&describe::action_detail(file.action()))) }
        dl {
            dt { "Log" }
            dd { (text(file.origin())) }
            dt { "Signed as" }
            dd {
                (text(&file.signers().join(", ")))
                div.muted {
                    "The signatures match the command. The ledger checks whose keys they are."
                }
            }
            dt { "Needs" }
            dd { (html::count(needed, &words(role))) }
            dt { "Expires" }
            dd { (time(file.expires_unix_ns())) }
        }
        pre { (escape_json(&format!("{:#}", serde_json::json!(file.document().command)))) }
    };

    panel(
        "Signed command",
        html! { span.basis { "Decoded by this console" } },
        body,
    )
}

impl CommandFileScreen {
    fn next_step(&self, at: &RequestContext, file: &CommandFile) -> Html {
        let flash = QueryParams::single("flash", at.query.text("flash"));
        let name = if let Action::Release(release) = file.action() {
            format!("release-{}", release.containment_id)
        } else {
            "signed".to_owned()
        };
        let has_signed = at
            .console
            .signer
            .as_ref()
            .is_some_and(|own| file.signers().contains(&own.operator_id.as_str()));

        html! {
            @if file.expires_unix_ns() < now_ns() {
                (note(Tone::Bad, "This command has expired. The first person must sign it again."))
            } @else if file.is_signed_by_enough() {
                p { "The command has all its signatures." }
                form method="post" action="/sign" {
                    (html::hidden(
                        &flash
                            .and("tenant", &at.tenant)
                            .and("back", at.refresh_address()),
                    ))
                    button.primary { "Submit" }
                }
            } @else if has_signed {
                (note(
                    Tone::Open,
                    html! {
                        strong { "Nothing has changed yet. " }
                        "Give the file to a second person, who opens it under \"Sign a file\" in their own console."
                    },
                ))
                a.button.primary href=(at.address("/file", &flash.and("name", name))) {
                    "Download file"
                }
            } @else {
                (self.preview
                    .blocks(file.action())
                    .unwrap_or_else(|| sign::form(at, None, html! {}, "Sign and submit")))
            }
        }
    }
}
