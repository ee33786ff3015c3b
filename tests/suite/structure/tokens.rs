//! A small tokenizer for Rust source, which skips comments, literals and test-only code.

/// Identifiers, `::`, and every other sign by itself.
pub fn of_program(text: &str) -> Vec<&str> {
    let all = split(text);
    let (mut kept, mut rest) = (Vec::new(), &all[..]);
    loop {
        rest = match rest {
            [] => return kept,
            ["#", "[", "cfg", "(", "test", ..] | ["#", "[", "cfg", "(", "any", "(", "test", ..] => {
                after_item(rest)
            }
            [token, rest @ ..] => {
                kept.push(*token);
                rest
            }
        };
    }
}

pub fn is_word(token: &str) -> bool {
    token.starts_with(is_of_word)
}

fn is_of_word(sign: char) -> bool {
    sign.is_alphanumeric() || sign == '_'
}

fn after_item<'a, 'b>(tokens: &'a [&'b str]) -> &'a [&'b str] {
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate() {
        match (*token, depth) {
            ("}", 0) => return &tokens[at..],
            ("}", 1) | (";", 0) => return &tokens[at + 1..],
            ("{" | "(" | "[", _) => depth += 1,
            ("}" | ")" | "]", _) => depth -= 1,
            _ => {}
        }
    }
    &[]
}

fn split(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    loop {
        text = text.trim_start();
        let Some(first) = text.chars().next() else { return tokens };
        if let Some(rest) = after_comment_or_literal(text) {
            text = rest;
            continue;
        }
        let length = match first {
            ':' if text.starts_with("::") => 2,
            _ if is_of_word(first) => text.find(|sign| !is_of_word(sign)).unwrap_or(text.len()),
            _ => first.len_utf8(),
        };
        tokens.push(&text[..length]);
        text = &text[length..];
    }
}

/// None: the text begins with neither.
fn after_comment_or_literal(text: &str) -> Option<&str> {
    if text.starts_with("//") {
        return Some(text.split_once('\n').map_or("", |(_, rest)| rest));
    }
    if let Some(raw) = text.strip_prefix('r').or(text.strip_prefix("br")) {
        let (hashes, quoted) = raw.split_at(raw.find(|sign| sign != '#')?);
        return Some(quoted.strip_prefix('"')?.split_once(&format!("\"{hashes}"))?.1);
    }
    let mut signs = text.chars();
    let quote = signs.next().filter(|sign| ['"', '\''].contains(sign))?;
    let is_lifetime = quote == '\'' && !text.starts_with("'\\") && text.chars().nth(2) != Some('\'');
    if is_lifetime {
        return None;
    }
    loop {
        match signs.next()? {
            '\\' => _ = signs.next(),
            sign if sign == quote => return Some(signs.as_str()),
            _ => {}
        }
    }
}

#[test]
fn comments_literals_and_tests_are_left_out() {
    let text = "a::b // c\n \"d\\\"\" '\"' r#\"e\"f\"# &'g #[cfg(test)] mod h { i; } #[cfg(test)] mod j; k";
    assert_eq!(of_program(text).join(" "), "a :: b & ' g k");
}
