//! Redacts JSON values. Only strings and numbers change, so the structure stays.

use std::{borrow::Cow, collections::HashMap};

use serde_json::{Map, Value};

use super::{
    Guard, Masks, Mode, REDACTION_MARK, Redactor, masked,
    names::{self, SecretName},
    value, with_marks,
};
use crate::text::is_listed;

/// Members that name the `value` beside them.
const PAIR_NAMES: &str = "key name parameterkey";
/// Members that describe the form field that gets the `text` or the `value` beside them.
const FIELD_LABELS: &str = "element field label locator placeholder selector";
/// Members that say whose secret it is, or where it goes. A `secret` beside one is the real thing.
const OWNERS: &str = "account_name accountname app_id appid client_id clientid email endpoint \
                      host id key login name url urls user username";
const COOKIE_NAMES: &str = "cookie cookies set-cookie";

pub(super) fn redact(redactor: &Redactor, value: &mut Value) {
    let mut texts = Vec::new();
    collect_strings(value, &mut texts);
    let mut walk = Walk {
        redactor,
        guard: Guard::new(texts),
        leaves: Vec::new(),
    };
    walk.value(value, Context::default(), Vec::new());
    walk.mask_confirmations();
    walk.mask_repeats();

    let mut replacements: Vec<(usize, String)> = walk
        .leaves
        .into_iter()
        .enumerate()
        .filter(|(_, leaf)| !leaf.masks.is_empty())
        .map(|(ordinal, leaf)| (ordinal, with_marks(&leaf.text, leaf.masks).into_owned()))
        .rev()
        .collect();
    apply(value, &mut 0, &mut replacements);
}

/// Computes the masks while the guard borrows the whole value.
struct Walk<'r, 'v> {
    redactor: &'r Redactor,
    guard: Guard<'v>,
    /// The strings and numbers so far.
    leaves: Vec<Leaf<'r, 'v>>,
}

struct Leaf<'r, 'v> {
    name: &'v str,
    text: Cow<'v, str>,
    masks: Masks<'r>,
}

/// What a value's name and neighbors say about it.
#[derive(Clone, Copy, Default)]
struct Context<'v> {
    /// Empty for an item of an array.
    name: &'v str,
    secret_name: Option<SecretName>,
    /// The value may be the name of a secret instead of the secret.
    may_be_target: bool,
    cookies: Option<Cookies>,
}

#[derive(Clone, Copy)]
enum Cookies {
    /// `a=1; b=2`, or an array or an object of cookies.
    List,
    /// The value of one cookie.
    Value,
}

impl<'r, 'v> Walk<'r, 'v> {
    /// `masks` are those that the other words of a command line imply.
    fn value(&mut self, value: &'v Value, context: Context<'v>, masks: Masks<'r>) {
        match value {
            Value::String(text) => self.leaf(Cow::Borrowed(text), context, masks),
            Value::Number(number) => {
                let is_password = context
                    .secret_name
                    .is_some_and(|name| name.kind == "password");
                // Any other number only takes up its ordinal.
                let text = if is_password {
                    number.to_string()
                } else {
                    String::new()
                };
                self.leaf(Cow::Owned(text), context, masks);
            }
            Value::Array(items) => {
                let context = Context {
                    cookies: context.cookies,
                    ..Context::default()
                };
                let mut masks = self.command_line(items).into_iter();
                for item in items {
                    self.value(item, context, masks.next().unwrap_or_default());
                }
            }
            Value::Object(members) => self.object(members, context),
            Value::Null | Value::Bool(_) => (),
        }
    }

    fn object(&mut self, members: &'v Map<String, Value>, outer: Context<'v>) {
        let listed = |list: &'static str| {
            members
                .iter()
                .filter(move |(name, _)| is_listed(list, name))
                .filter_map(|(_, member)| member.as_str())
        };
        // Of `name` and `key`, the one that says most counts.
        let pair_name =
            listed(PAIR_NAMES).max_by_key(|name| SecretName::parse(name).map(|name| name.strength));
        let pair =
            pair_name.and_then(|name| SecretName::parse(name).or(SecretName::from_label(name)));
        let field = listed(FIELD_LABELS).find_map(SecretName::from_label);
        let has_owner = members.keys().any(|name| is_listed(OWNERS, name));

        for (name, member) in members {
            let mut context = Context {
                name,
                secret_name: SecretName::parse(name),
                may_be_target: !has_owner,
                cookies: None,
            };

            // `{"name": "DB_PASSWORD", "value": "…"}`, `{"element": "Password", "text": "…"}`
            let is_value = is_listed("value", name) || name == "ParameterValue";
            if is_value {
                context.name = pair_name.unwrap_or(name);
                context.secret_name = pair.or(field);
                context.may_be_target = false;
            } else if is_listed("text", name) {
                context.secret_name = field;
            }

            // Cookies come as `{"sid": "…"}`, or as `{"name": "sid", "value": "…", "domain": "…"}`.
            if is_listed(COOKIE_NAMES, context.name) {
                context.cookies = Some(Cookies::List);
            } else if matches!(outer.cookies, Some(Cookies::List))
                && (is_value || (pair_name.is_none() && !value::is_cookie_attribute(name)))
            {
                context.cookies = Some(Cookies::Value);
            }

            self.value(member, context, Vec::new());
        }
    }

    fn leaf(&mut self, text: Cow<'v, str>, context: Context<'v>, mut masks: Masks<'r>) {
        let secrets = self.redactor.find(&text);
        masks.extend(self.redactor.masks(&text, secrets, &self.guard));

        if (context.secret_name.is_some() || context.cookies.is_some())
            && !text.contains(REDACTION_MARK)
        {
            masks.extend(self.named_secret(&text, context));
            masks.extend(self.cookies(&text, context));
        }

        self.leaves.push(Leaf {
            name: context.name,
            text,
            masks,
        });
    }

    fn named_secret(&self, text: &str, context: Context<'_>) -> Masks<'r> {
        // The scheme of a value such as `Bearer …` is not secret, and stays visible.
        let secret = text
            .split_once(' ')
            .filter(|(scheme, _)| is_listed("basic bearer bot token", scheme))
            .map_or(text, |(_, secret)| secret);
        let is_target = self.redactor.mode == Mode::KeepCommands
            && context.may_be_target
            && names::is_target(context.name, text);

        match context.secret_name {
            Some(name) if name.holds(secret) && !is_target => {
                self.member_masks(context.name, secret, text.len() - secret.len(), name.kind)
            }
            _ => Vec::new(),
        }
    }

    fn cookies(&self, text: &str, context: Context<'_>) -> Masks<'r> {
        match context.cookies {
            Some(Cookies::List) => value::cookies(text, 0..text.len())
                .filter_map(|range| Some((range.start, text.get(range)?)))
                .flat_map(|(start, secret)| {
                    self.member_masks(context.name, secret, start, "cookie")
                })
                .collect(),
            Some(Cookies::Value) if value::is_secret_cookie(text) => {
                self.member_masks(context.name, text, 0, "cookie")
            }
            Some(Cookies::Value) | None => Vec::new(),
        }
    }

    /// Returns the masks of a secret that is at `start` in a member's value.
    fn member_masks(&self, name: &str, secret: &str, start: usize, kind: &'r str) -> Masks<'r> {
        let ranges = match self.redactor.mode {
            Mode::Strict => Vec::from_iter(Some(0..secret.len())),
            Mode::KeepCommands => self.guard.maskable_member(name, secret),
        };
        ranges
            .into_iter()
            .map(|range| (start + range.start..start + range.end, kind))
            .collect()
    }

    /// Masks a member such as `confirm` if it repeats a secret.
    fn mask_confirmations(&mut self) {
        let secrets: HashMap<&str, &'r str> = self.secrets().collect();
        let masks: Vec<Masks<'r>> = self
            .leaves
            .iter()
            .map(|leaf| match secrets.get(&*leaf.text) {
                Some(kind) if names::is_confirmation(leaf.name) => {
                    self.member_masks(leaf.name, &leaf.text, 0, kind)
                }
                _ => Vec::new(),
            })
            .collect();

        for (leaf, masks) in self.leaves.iter_mut().zip(masks) {
            leaf.masks.extend(masks);
        }
    }

    fn mask_repeats(&mut self) {
        let Some(repeats) = self.redactor.repeats(self.secrets()) else {
            return;
        };
        for leaf in &mut self.leaves {
            let copies = repeats.find(&leaf.text);
            leaf.masks
                .extend(self.redactor.masks(&leaf.text, copies, &self.guard));
        }
    }

    fn secrets(&self) -> impl Iterator<Item = (&str, &'r str)> {
        self.leaves
            .iter()
            .flat_map(|leaf| masked(&leaf.text, &leaf.masks))
    }

    /// Reads an array of strings as a command line, as in `["mysql", "--password", "…"]`, and
    /// returns the masks of each item.
    fn command_line(&self, items: &[Value]) -> Vec<Masks<'r>> {
        let words: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
        let Some(words) = words.filter(|words| words.iter().any(|word| word.starts_with('-')))
        else {
            return Vec::new();
        };

        let line = words.join(" ");
        let mut masks = self
            .redactor
            .masks(&line, self.redactor.find(&line), &self.guard)
            .into_iter()
            .peekable();

        let mut next = 0;
        let masks_of_word = |word: &&str| {
            let start = next;
            let end = start + word.len();
            next = end + 1;

            let own = std::iter::from_fn(|| masks.next_if(|(range, _)| range.start <= end));
            own.filter(|(range, _)| range.start < end)
                .map(|(range, kind)| (range.start - start..range.end.min(end) - start, kind))
                .collect()
        };
        words.iter().map(masks_of_word).collect()
    }
}

fn collect_strings<'v>(value: &'v Value, texts: &mut Vec<&'v str>) {
    match value {
        Value::String(text) => texts.push(text),
        Value::Array(items) => items.iter().for_each(|item| collect_strings(item, texts)),
        Value::Object(members) => members
            .values()
            .for_each(|member| collect_strings(member, texts)),
        Value::Null | Value::Bool(_) | Value::Number(_) => (),
    }
}

/// `replacements` are in descending order.
fn apply(value: &mut Value, leaves: &mut usize, replacements: &mut Vec<(usize, String)>) {
    match value {
        _ if replacements.is_empty() => (),
        Value::String(_) | Value::Number(_) => {
            if let Some((_, text)) = replacements.pop_if(|(leaf, _)| leaf == leaves) {
                *value = Value::String(text);
            }
            *leaves += 1;
        }
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| apply(item, leaves, replacements)),
        Value::Object(members) => members
            .values_mut()
            .for_each(|member| apply(member, leaves, replacements)),
        Value::Null | Value::Bool(_) => (),
    }
}
