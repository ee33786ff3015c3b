//! Tests of the parser of conditions.

use super::*;

fn number(text: &str) -> Literal {
    Literal::Number(text.into())
}

fn equal(column: &str, literal: Literal) -> Expr {
    Expr::Compare(column.into(), ComparisonOperator::Equal, literal)
}

#[test]
fn not_binds_stronger_than_and_and_and_than_or() {
    let (a, b, c) = (equal("a", number("1")), equal("b", number("-2.50")), Expr::IsNull("c".into()));
    assert_eq!(
        Expr::parse("NOT a = 1 and b=-2.50 or c IS NULL"),
        Ok(Expr::Any(vec![Expr::All(vec![Expr::Not(Box::new(a.clone())), b.clone()]), c.clone()]))
    );
    assert_eq!(
        Expr::parse("(1 = a OR `c` is null) AND NOT (b = -2.50)"),
        Ok(Expr::All(vec![Expr::Any(vec![a, c]), Expr::Not(Box::new(b))]))
    );
}

#[test]
fn texts_lists_and_mirrored_comparisons_are_read() {
    let list = vec![Literal::Text("it's".into()), Literal::Null, number("7")];
    assert_eq!(
        Expr::parse("`odd``name` NOT IN ('it''s', NULL, 7)"),
        Ok(Expr::Not(Box::new(Expr::In("odd`name".into(), list))))
    );
    assert_eq!(
        Expr::parse("5 <= n"),
        Ok(Expr::Compare("n".into(), ComparisonOperator::GreaterOrEqual, number("5")))
    );
    assert_eq!(
        Expr::parse("n != 5"),
        Ok(Expr::Compare("n".into(), ComparisonOperator::NotEqual, number("5")))
    );
    assert_eq!(Expr::parse("región IS NOT NULL"), Ok(Expr::Not(Box::new(Expr::IsNull("región".into())))));
}

#[test]
fn what_is_not_understood_is_told_with_its_place() {
    let table = [
        ("", 1, "a column name is missing"),
        ("a =", 4, "a number, a string in single quotes or NULL is missing"),
        ("a = b", 5, "a number, a string in single quotes or NULL is missing"),
        ("a = \"x\"", 5, "write strings in single quotes"),
        ("a = 'x", 5, "the quote is not closed"),
        ("a = 'x\\y'", 7, "a backslash in a string is not supported"),
        ("a LIKE 'x'", 3, "a comparison (=, <>, <, <=, >, >=), IN or IS is missing"),
        ("a = 1 b", 7, "unexpected b"),
        ("a <=> 1", 3, "<=> is not supported"),
        ("a = 1e5", 6, "a number may contain only digits and one decimal point"),
        ("(a = 1", 7, ") is missing"),
        ("a IN ()", 7, "a number, a string in single quotes or NULL is missing"),
        ("LOWER(a) = 'x'", 6, "a comparison (=, <>, <, <=, >, >=), IN or IS is missing"),
        ("a = 1; DROP", 6, "';' is not supported"),
    ];
    for (text, at, cause) in table {
        assert_eq!(Expr::parse(text), Err(ParseError { at, cause: cause.into() }), "{text}");
    }
}

#[test]
fn nesting_and_length_are_bounded() {
    assert!(Expr::parse(&format!("{}a = 1{}", "(".repeat(40), ")".repeat(40))).is_ok());
    assert!(Expr::parse(&format!("{}a = 1{}", "(".repeat(1000), ")".repeat(1000))).is_err());
    assert!(Expr::parse(&format!("a IN ({}1)", "1,".repeat(5000))).is_err());
    assert!(Expr::parse(&format!("a = {}", "1".repeat(66))).is_err());
}

#[test]
fn only_the_gateway_has_variables_booleans_and_subqueries() {
    let gateway = |text| parse(text, ConditionDialect::Gateway);
    let path = |parts: &[&str]| parts.iter().map(ToString::to_string).collect::<Vec<_>>();
    let is = |column: &str, operand| Expr::Compare(column.to_owned(), ComparisonOperator::Equal, operand);
    assert_eq!(gateway("$org.id = \"Org\""), Ok(is("Org", Operand::Variable(path(&["org", "id"])))));
    assert_eq!(gateway("done = true"), Ok(is("done", Operand::Literal(number("1")))));
    assert_eq!(
        gateway("a IN $\"https://id.example/lists\""),
        Ok(Expr::In("a".into(), vec![Operand::List(path(&["https://id.example/lists"]))]))
    );
    let text = "a IN (SELECT b FROM d.t WHERE c = $sub)";
    let condition = is("c", Operand::Variable(path(&["sub"])));
    let subquery =
        Subquery { table: TableName::new("d", "t"), column: "b".into(), condition, is_negated: false };
    assert_eq!(gateway(text), Ok(Expr::In("a".into(), vec![Operand::Subquery(Box::new(subquery))])));
    for refused in [text, "a = $1", "a = TRUE", "a IN $b"] {
        assert!(Expr::parse(refused).is_err(), "{refused}");
    }
    let nested = "a IN (SELECT b FROM d.t WHERE c IN (SELECT c FROM d.u WHERE e = 1))";
    for refused in [nested, "a = $", "a = $b.", "a IN (SELECT b FROM t WHERE c = 1)"] {
        assert!(gateway(refused).is_err(), "{refused}");
    }
}

#[test]
fn a_text_is_a_number_only_as_a_whole() {
    assert_eq!(Literal::number("-2.50"), Some(number("-2.50")));
    for text in ["", "-", " 1", "1 ", "1e5", "1 OR 1", "0x10", "1.", ".5", "1\0"] {
        assert_eq!(Literal::number(text), None, "{text:?}");
    }
}
