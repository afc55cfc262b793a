//! CREATE and ALTER of functions and procedures, and CREATE of aggregates, operators and casts.

use super::{Print, Printer};
use crate::ast::{
    AlterOperator, AlterRoutine, BodyStatement, CastMethod, CreateAggregate, CreateCast, CreateOperator, CreateRoutine,
    ResultType, RoutineBody, RoutineOption, RoutineResult, RoutineVolatility,
};

impl Print for CreateRoutine {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").text_if(self.or_replace, "OR REPLACE ").text(self.kind.sql()).text(" ").node(&self.name);
        out.text("(").separated(", ", &self.parameters, |out, (parameter, default)| {
            out.node(parameter).optional(" DEFAULT ", default);
        });
        out.text(")").optional(" RETURNS ", &self.returns);
        for option in &self.options {
            out.text(" ").node(option);
        }
        out.optional(" ", &self.body);
    }
}

impl Print for AlterRoutine {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER ").text(self.kind.sql()).text(" ").node(&self.signature);
        for option in &self.options {
            out.text(" ").node(option);
        }
    }
}

impl Print for RoutineResult {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Type { set, of } => out.text_if(*set, "SETOF ").node(of),
            Self::Table(columns) => {
                out.text("TABLE (").separated(", ", columns, |out, (name, of)| _ = out.node(name).text(" ").node(of));
                out.text(")")
            }
        };
    }
}

impl Print for ResultType {
    fn print(&self, out: &mut Printer) {
        out.node(&self.name).text_if(self.of_column, "%TYPE");
    }
}

impl Print for RoutineOption {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::As { definition, symbol: None } => out.text("AS ").string(definition),
            Self::As { definition, symbol: Some(symbol) } => {
                out.text("AS ").string(definition).text(", ").string(symbol)
            }
            Self::Language(name) => out.text("LANGUAGE ").string(name),
            Self::Transform(types) => {
                out.text("TRANSFORM ").separated(", ", types, |out, name| _ = out.text("FOR TYPE ").node(name))
            }
            Self::Window => out.text("WINDOW"),
            Self::Volatility(RoutineVolatility::Immutable) => out.text("IMMUTABLE"),
            Self::Volatility(RoutineVolatility::Stable) => out.text("STABLE"),
            Self::Volatility(RoutineVolatility::Volatile) => out.text("VOLATILE"),
            Self::Strict(strict) => out.text(if *strict { "STRICT" } else { "CALLED ON NULL INPUT" }),
            Self::SecurityDefiner(definer) => out.text(if *definer { "SECURITY DEFINER" } else { "SECURITY INVOKER" }),
            Self::Leakproof(leakproof) => out.text_if(!leakproof, "NOT ").text("LEAKPROOF"),
            Self::Cost(cost) => out.text("COST ").node(cost),
            Self::Rows(rows) => out.text("ROWS ").node(rows),
            Self::Support(function) => out.text("SUPPORT ").node(&function.0),
            Self::Parallel(mode) => out.text("PARALLEL ").node(mode),
            Self::Setting(clause) => out.node(clause),
        };
    }
}

impl Print for RoutineBody {
    fn print(&self, out: &mut Printer) {
        match self {
            Self::Return(value) => out.text("RETURN ").node(value),
            Self::Atomic(statements) => {
                out.text("BEGIN ATOMIC ");
                for statement in statements {
                    match statement {
                        BodyStatement::Return(value) => out.text("RETURN ").node(value).text("; "),
                        BodyStatement::Sql(statement) => out.node(statement).text("; "),
                    };
                }
                out.text("END")
            }
        };
    }
}

impl Print for CreateAggregate {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE ").text_if(self.or_replace, "OR REPLACE ").text("AGGREGATE ");
        match &self.signature.parameters {
            Some(parameters) if parameters.is_empty() && self.signature.ordered.is_empty() => {
                out.node(&self.signature.name).text("(*)")
            }
            _ => out.node(&self.signature),
        };
        out.text(" (").list(&self.attributes).text(")");
    }
}

impl Print for CreateOperator {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE OPERATOR ").operator_symbol(&self.name).text(" (").list(&self.attributes).text(")");
    }
}

impl Print for AlterOperator {
    fn print(&self, out: &mut Printer) {
        out.text("ALTER OPERATOR ").node(&self.operator).text(" SET (").list(&self.attributes).text(")");
    }
}

impl Print for CreateCast {
    fn print(&self, out: &mut Printer) {
        out.text("CREATE CAST (").node(&self.from).text(" AS ").node(&self.to).text(") ");
        match &self.method {
            CastMethod::Function(signature) => out.text("WITH FUNCTION ").node(signature),
            CastMethod::Text => out.text("WITH INOUT"),
            CastMethod::Binary => out.text("WITHOUT FUNCTION"),
        };
        out.text_if(self.implicit == Some(true), " AS IMPLICIT")
            .text_if(self.implicit == Some(false), " AS ASSIGNMENT");
    }
}
