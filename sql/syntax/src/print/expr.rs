//! Expressions, with the parentheses that precedence requires.

use super::{Print, Printer};
use crate::ast::{ColumnRef, Expr, ExprKind, JsonKind, LikeKind, Literal, OperatorName, Step, Test};
use crate::precedence::Level;

/// Returns the precedence level of an expression's outermost operator.
fn level(expr: &Expr) -> Level {
    use ExprKind::*;
    match &expr.kind {
        Or(_) => Level::Or,
        And(_) => Level::And,
        Not(_) | Default => Level::Not,
        Is { .. } | Distinct { .. } => Level::Is,
        Between { .. } | InList { .. } | InQuery { .. } | Like { .. } => Level::Membership,
        Binary { op, .. } | QuantifiedArray { op, .. } | QuantifiedQuery { op, .. } => Level::of(op),
        Unary { op, .. } if Level::of(op) == Level::Addition => Level::Sign,
        Unary { .. } => Level::Other,
        Literal(self::Literal::Integer(..0)) => Level::Sign,
        Literal(self::Literal::Numeric(text)) if text.starts_with('-') => Level::Sign,
        Collate { .. } => Level::Collate,
        Cast { .. } => Level::Cast,
        Call(call) if call.sql_syntax => match call.name.0.name.as_str() {
            "timezone" => Level::TimeZone,
            "overlaps" => Level::Membership,
            "is_normalized" => Level::Is,
            _ => Level::Operand,
        },
        _ => Level::Operand,
    }
}

/// Whether the expression is printed with no keyword operator outside parentheses.
fn is_restricted(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Binary { left, right, .. } => {
            level(expr) > Level::Membership && is_restricted(left) && is_restricted(right)
        }
        ExprKind::Unary { operand, .. } => is_restricted(operand),
        _ => level(expr) >= Level::Sign,
    }
}

/// Returns whether PostgreSQL's pretty display parenthesizes the operand of an operator of this precedence level. It
/// knows only the precedence of arithmetic and of AND, OR and NOT.
fn is_enclosed_when_pretty(operand: &Expr, operator: Level) -> bool {
    let is_arithmetic = |level| matches!(level, Level::Addition | Level::Multiplication);
    match &operand.kind {
        ExprKind::QuantifiedArray { .. } | ExprKind::Collate { .. } => true,
        ExprKind::Not(_) => operator >= Level::Not,
        _ if operator <= Level::Not => false,
        ExprKind::Cast { operand, to } => {
            matches!(operand.kind, ExprKind::Binary { .. })
                && (to.name.name == "text" || !is_arithmetic(level(operand)))
        }
        _ => level(operand) < Level::Cast && !(is_arithmetic(level(operand)) && is_arithmetic(operator)),
    }
}

impl Printer {
    /// Prints a sort or grouping key. The indented style parenthesizes most keys that are not columns.
    pub(super) fn key(&mut self, expr: &Expr) -> &mut Self {
        let is_enclosed = match &expr.kind {
            ExprKind::Column(_) | ExprKind::Literal(_) | ExprKind::Row { .. } => false,
            ExprKind::Cast { operand, .. } if operand.as_literal().is_some() => false,
            ExprKind::Cast { to, .. } if to.name.name != "text" => true,
            kind => !self.style.parenthesizes || matches!(kind, ExprKind::Call(_)),
        };
        let is_enclosed = is_enclosed && self.style.indents;
        self.text_if(is_enclosed, "(").node(expr).text_if(is_enclosed, ")")
    }

    /// Prints a space or, in the indented style, a new line for a part of CASE.
    fn case_line(&mut self) -> &mut Self {
        self.text(" ").break_line()
    }

    /// Prints an expression where keyword operators need parentheses, as after a column's DEFAULT.
    pub fn restricted_expr(&mut self, expr: &Expr) -> &mut Self {
        self.enclosed(!is_restricted(expr), expr)
    }

    /// Prints an expression where all operators need parentheses.
    pub fn operand(&mut self, expr: &Expr) -> &mut Self {
        self.enclosed(level(expr) < Level::Operand, expr)
    }

    /// Prints a key of an index: a column or a call as it is, and anything else in parentheses.
    pub fn index_key(&mut self, expr: &Expr) -> &mut Self {
        let is_call = match &expr.kind {
            ExprKind::Call(call) => {
                level(expr) == Level::Operand && !call.within_group && call.filter.is_none() && call.over.is_none()
            }
            ExprKind::Json(call) => call.filter.is_none() && call.over.is_none(),
            kind => matches!(kind, ExprKind::Special { .. } | ExprKind::Xml(_)),
        };
        let is_bare = is_call || expr.as_name().is_some();
        self.text_if(!is_bare, "(").node(expr).text_if(!is_bare, ")")
    }

    /// Whether the style puts the expression in parentheses wherever it stands.
    fn always_encloses(&self, expr: &Expr) -> bool {
        match expr.kind {
            ExprKind::Exists(_) | ExprKind::InQuery { .. } | ExprKind::QuantifiedQuery { .. } => {
                self.style.parenthesizes || self.style.indents
            }
            ExprKind::Call(_) if self.style.indents => level(expr) < Level::Cast,
            _ => self.style.parenthesizes && level(expr) < Level::Cast && expr.as_literal().is_none(),
        }
    }

    fn is_pretty(&self) -> bool {
        self.style.indents && !self.style.parenthesizes
    }

    fn enclosed(&mut self, needs_parentheses: bool, expr: &Expr) -> &mut Self {
        let needs_parentheses = needs_parentheses && !self.always_encloses(expr);
        self.text_if(needs_parentheses, "(").node(expr).text_if(needs_parentheses, ")")
    }

    /// Prints the operand before an operator of this level.
    pub(super) fn left_operand(&mut self, expr: &Expr, operator: Level) -> &mut Self {
        let is_needed = level(expr) < operator || level(expr) == operator && !operator.associates();
        self.enclosed(is_needed || self.is_pretty() && is_enclosed_when_pretty(expr, operator), expr)
    }

    /// Prints the operand after an operator of this level.
    pub(super) fn right_operand(&mut self, expr: &Expr, operator: Level) -> &mut Self {
        if self.is_pretty() && level(expr) == operator && operator < Level::Not {
            return self.node(expr);
        }
        self.enclosed(level(expr) <= operator || self.is_pretty() && is_enclosed_when_pretty(expr, operator), expr)
    }

    fn quantifier(&mut self, left: &Expr, op: &OperatorName, all: bool) -> &mut Self {
        self.left_operand(left, Level::of(op)).text(" ").node(op).text(if all { " ALL (" } else { " ANY (" })
    }

    /// Prints `operand [NOT] keyword`.
    fn membership(&mut self, operand: &Expr, negated: bool, keyword: &str) -> &mut Self {
        self.left_operand(operand, Level::Membership).text_if(negated, " NOT").text(keyword)
    }
}

impl Print for Expr {
    fn print(&self, out: &mut Printer) {
        use ExprKind::*;
        let own = level(self);
        let is_enclosed = out.always_encloses(self);
        out.text_if(is_enclosed, "(");
        match &self.kind {
            Literal(literal) => out.node(literal),
            Parameter(number) => out.text("$").number(number),
            Column(column) => out.node(column),
            Indirection { base, steps } => {
                let is_bare = match &base.kind {
                    Column(ColumnRef { star, .. }) => {
                        !star && matches!(steps.first(), Some(Step::Index(_) | Step::Slice(..)))
                    }
                    kind => matches!(kind, Parameter(_) | Subquery(_)),
                };
                out.enclosed(!is_bare, base).separated("", steps, |out, step| step.print(out))
            }
            Unary { op, operand } => {
                let has_space = own != Level::Sign || out.style.indents;
                out.node(op).text_if(has_space, " ").right_operand(operand, own)
            }
            Binary { left, op, right } => {
                out.left_operand(left, own).text(" ").node(op).text(" ").right_operand(right, own)
            }
            And(terms) => out.separated(" AND ", terms, |out, term| _ = out.right_operand(term, own)),
            Or(terms) => out.separated(" OR ", terms, |out, term| _ = out.right_operand(term, own)),
            Not(operand) => out.text("NOT ").left_operand(operand, own),
            Is { operand, test, negated } => {
                out.left_operand(operand, own).text(" IS ").text_if(*negated, "NOT ").node(test)
            }
            Distinct { left, right, negated } => {
                out.left_operand(left, own).text(" IS ").text_if(*negated, "NOT ");
                out.text("DISTINCT FROM ").right_operand(right, own)
            }
            Between { operand, low, high, negated, symmetric } => {
                out.membership(operand, *negated, " BETWEEN ").text_if(*symmetric, "SYMMETRIC ");
                out.restricted_expr(low);
                out.text(" AND ").right_operand(high, own)
            }
            InList { operand, list, negated } => out.membership(operand, *negated, " IN ").parenthesized(list),
            InQuery { operand, query, negated } => out.membership(operand, *negated, " IN (").node(query).text(")"),
            Like { operand, kind, pattern, escape, negated } => {
                let keyword = match kind {
                    LikeKind::Like => " LIKE ",
                    LikeKind::ILike => " ILIKE ",
                    LikeKind::SimilarTo => " SIMILAR TO ",
                };
                out.membership(operand, *negated, keyword).right_operand(pattern, own);
                match escape {
                    Some(escape) => out.text(" ESCAPE ").right_operand(escape, own),
                    None => out,
                }
            }
            QuantifiedArray { left, op, all, array } => out.quantifier(left, op, *all).node(array).text(")"),
            QuantifiedQuery { left, op, all, query } => out.quantifier(left, op, *all).node(query).text(")"),
            Cast { operand, to }
                if out.style.parenthesizes
                    && !matches!(&operand.kind, Array(elements) if elements.is_empty())
                    && !matches!(operand.as_literal(), Some(self::Literal::String(_) | self::Literal::Null)) =>
            {
                out.text("(").node(operand).text(")::").node(to)
            }
            Cast { operand, to } => out.left_operand(operand, own).text("::").node(to),
            Collate { operand, collation } => out.left_operand(operand, own).text(" COLLATE ").node(collation),
            Case { operand, branches, otherwise } => {
                out.break_line().text("CASE").margin += 4;
                out.optional(" ", operand);
                for (condition, result) in branches {
                    out.case_line().text("WHEN ").node(condition).text(" THEN ").node(result);
                }
                if let Some(otherwise) = otherwise {
                    out.case_line().text("ELSE ").node(otherwise);
                }
                out.margin -= 4;
                out.case_line().text("END")
            }
            Call(call) => out.node(call),
            Json(call) => out.node(call),
            Special { form, args } => out.text(&form.name().to_ascii_uppercase()).parenthesized(args),
            Value { function, precision } => {
                out.text(&function.name().to_ascii_uppercase());
                match precision {
                    Some(precision) => out.text("(").number(precision).text(")"),
                    None => out,
                }
            }
            Row { fields, explicit } => out.text_if(*explicit || fields.len() < 2, "ROW").parenthesized(fields),
            Array(elements) => out.text("ARRAY[").list(elements).text("]"),
            ArrayQuery(query) => out.text("ARRAY(").node(query).text(")"),
            Subquery(query) => out.text("(").node(query).text(")"),
            Exists(query) => out.text("EXISTS (").node(query).text(")"),
            Default => out.text("DEFAULT"),
            CurrentOf(cursor) => out.text("CURRENT OF ").node(cursor),
            Xml(call) => out.node(call),
            Annotated { annotation, operand } => out.text("{").node(annotation).text(" ").node(operand).text("}"),
        };
        out.text_if(is_enclosed, ")");
    }
}

impl Print for Literal {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Null => out.text("NULL"),
            Self::Boolean(value) => out.text(if *value { "true" } else { "false" }),
            Self::Integer(value) => out.number(value),
            Self::Numeric(text) => out.text(text),
            Self::String(value) => out.string(value),
            Self::Bits(bits) => out.text(&bits[..1].to_ascii_uppercase()).string(&bits[1..]),
            Self::Value(value) => out.node(value),
        };
    }
}

impl Print for Step {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Field(name) => out.text(".").node(name),
            Self::Star => out.text(".*"),
            Self::Index(index) => out.text("[").node(index).text("]"),
            Self::Slice(lower, upper) => out.text("[").optional("", lower).text(":").optional("", upper).text("]"),
        };
    }
}

impl Print for Test {
    fn print(&self, out: &mut Printer) {
        out.text(match self {
            Self::Null => "NULL",
            Self::True => "TRUE",
            Self::False => "FALSE",
            Self::Unknown => "UNKNOWN",
            Self::Document => "DOCUMENT",
            Self::Json { kind: JsonKind::Value, .. } => "JSON",
            Self::Json { kind: JsonKind::Array, .. } => "JSON ARRAY",
            Self::Json { kind: JsonKind::Object, .. } => "JSON OBJECT",
            Self::Json { kind: JsonKind::Scalar, .. } => "JSON SCALAR",
        });
        out.text_if(matches!(self, Self::Json { unique_keys: true, .. }), " WITH UNIQUE KEYS");
    }
}
