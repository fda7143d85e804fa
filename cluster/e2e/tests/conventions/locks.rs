//! `borrow` of a watch channel takes a read lock, and a temporary lives to the end of its
//! statement. In a struct literal the lock is so held while the later fields are computed. If one
//! of them borrows again while a writer waits, all three wait for ever.

use std::fs;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::workspace::sources;

/// Counts the borrows that last to the end of a struct literal.
fn borrows_in_literals(tokens: TokenStream, is_in_literal: bool) -> usize {
    let count = |token: TokenTree| match token {
        TokenTree::Ident(name) => {
            usize::from(is_in_literal && (name == "borrow" || name == "borrow_and_update"))
        }
        TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
            borrows_in_literals(group.stream(), is_struct_literal(group.stream()))
        }
        TokenTree::Group(group) => borrows_in_literals(group.stream(), is_in_literal),
        TokenTree::Punct(_) | TokenTree::Literal(_) => 0,
    };
    tokens.into_iter().map(count).sum()
}

/// Returns whether the content of braces begins with a field.
fn is_struct_literal(tokens: TokenStream) -> bool {
    let start: Vec<_> = tokens
        .into_iter()
        .take(3)
        .map(|token| token.to_string())
        .collect();
    matches!(&start[..], [_, mark, next] if mark == "," || (mark == ":" && next != ":"))
}

#[test]
fn no_watch_is_borrowed_in_a_struct_literal() {
    let count = |text: &str| borrows_in_literals(text.parse().unwrap(), false);
    assert_eq!(
        count("Status { id, size: max(1, self.size.borrow().0), rest: self.rest() }"),
        1
    );
    assert_eq!(count("fn size() { Size::from(self.size.borrow().0) }"), 0);

    let mut offenders = sources();
    offenders.retain(|path| count(&fs::read_to_string(path).unwrap()) > 0);
    assert!(
        offenders.is_empty(),
        "copy the value in a `let` first: {offenders:#?}"
    );
}
