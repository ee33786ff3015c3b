//! Parses a column type as the information schema prints it, for example `decimal(10,2) unsigned`.

/// The parts of a column type that determine which values the column can hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SqlType<'a> {
    /// The first word: `decimal`, `varchar`, `enum`.
    pub name: &'a str,
    /// The text in the parentheses after the name.
    arguments: &'a str,
    pub unsigned: bool,
}

impl<'a> SqlType<'a> {
    pub fn read(column_type: &'a str) -> SqlType<'a> {
        let end = column_type.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(column_type.len());
        let (name, rest) = column_type.split_at(end);
        // Labels may have brackets of their own.
        let brackets = rest.strip_prefix('(').and_then(|rest| rest.rsplit_once(')'));
        let (arguments, behind) = brackets.unwrap_or(("", rest));
        SqlType { name, arguments, unsigned: behind.contains("unsigned") }
    }

    /// The number at this index in the parentheses, counted from 0, if there is one.
    pub fn number(&self, place: usize) -> Option<usize> {
        self.arguments.split(',').nth(place)?.trim().parse().ok()
    }

    pub fn is_labelled(&self) -> bool {
        matches!(self.name, "enum" | "set")
    }

    /// How many single-byte characters a text column holds.
    pub fn characters(&self) -> Option<usize> {
        match self.name {
            "char" | "varchar" => self.number(0),
            "tinytext" => Some(0xFF),
            "text" => Some(0xFFFF),
            "mediumtext" => Some(0xFF_FFFF),
            "longtext" => Some(usize::MAX),
            _ => None,
        }
    }

    /// The labels of an ENUM or SET, in order; empty for other types.
    pub fn labels(&self) -> Vec<String> {
        let mut labels = Vec::new();
        if !self.is_labelled() {
            return labels;
        }
        let mut rest = self.arguments.chars().peekable();
        while let Some(first) = rest.find(|&c| matches!(c, '\'' | 'x')) {
            let mut label = String::new();
            // `x'ff'` is a binary label, and must not be mistaken for the text `ff`.
            if first == 'x' && rest.next().is_some() {
                label.push(char::REPLACEMENT_CHARACTER);
            }
            while let Some(c) = rest.next() {
                if c == '\'' && rest.next_if_eq(&'\'').is_none() {
                    break;
                }
                label.push(if c == '\\' { rest.next().map_or(c, unescaped) } else { c });
            }
            labels.push(label);
        }
        labels
    }
}

fn unescaped(c: char) -> char {
    match c {
        'n' => '\n',
        'r' => '\r',
        '0' => '\0',
        other => other,
    }
}

/// Whether servers print `label` as `printed`. They describe tables in utf8mb3, with a `?` for each character
/// outside that character set.
pub fn is_printed_as(label: &str, printed: &str) -> bool {
    label.chars().map(|c| if c.len_utf8() == 4 { '?' } else { c }).eq(printed.chars())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_numbers_and_signs_are_read() {
        let of = |text| {
            let read = SqlType::read(text);
            (read.name, read.number(0), read.number(1), read.unsigned)
        };
        assert_eq!(of("decimal(10,2) unsigned"), ("decimal", Some(10), Some(2), true));
        assert_eq!(of("int(11)"), ("int", Some(11), None, false));
        assert_eq!(of("int unsigned"), ("int", None, None, true));
        assert_eq!(of("varchar(20) /*M!100301 COMPRESSED*/"), ("varchar", Some(20), None, false));
        assert_eq!(of("enum('unsigned')"), ("enum", None, None, false));
        assert_eq!(of(""), ("", None, None, false));
    }

    #[test]
    fn labels_and_their_quotes_are_read() {
        let of = |text| SqlType::read(text).labels();
        assert_eq!(of(r"set('a\\n','\n\r\0','\\')"), [r"a\n", "\n\r\0", "\\"]);
        assert_eq!(of("enum('a','it''s',',(',')')"), ["a", "it's", ",(", ")"]);
        assert_eq!(of("set('x')"), ["x"]);
        assert_eq!(of("enum(x'ff','ff',x'fe')"), ["\u{fffd}ff", "ff", "\u{fffd}fe"]);
        assert_eq!(of("varchar(3)"), Vec::<String>::new());
    }
}
