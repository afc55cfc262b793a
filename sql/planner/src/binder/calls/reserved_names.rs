//! Built-in functions that take named arguments in PostgreSQL, but not here. Such a call fails with 0A000, and a user's routine must
//! not capture it.
//!
//! Each line of `reserved_names.txt` has a function's name and its parameters as `name:type`. The suffix `?` marks a parameter with a
//! default, and `...` a VARIADIC one.

use alluvium_syntax::ast;
use alluvium_types::DataType;

const SIGNATURES: &str = include_str!("reserved_names.txt");

struct Parameter {
    name: &'static str,
    data_type: DataType,
    has_default: bool,
    is_variadic: bool,
}

impl Parameter {
    fn parse(text: &'static str) -> Self {
        let (name, data_type) = text.trim_end_matches(['?', '.']).split_once(':').expect("each parameter has a type");
        let data_type = DataType::from_name(data_type).expect("reserved_names.txt names built-in types");
        Self { name, data_type, has_default: text.ends_with('?'), is_variadic: text.ends_with("...") }
    }
}

/// Returns the types that each fitting function declares for the arguments of a call, in their written order.
pub(super) fn declared_types(call: &ast::Call) -> Vec<Vec<DataType>> {
    let lines = SIGNATURES.lines().filter_map(|line| line.split_once(' '));
    let named = lines.filter(|(name, _)| *name == call.name.0.name);
    named
        .filter_map(|(_, parameters)| fit(call, &Vec::from_iter(parameters.split(' ').map(Parameter::parse))))
        .collect()
}

fn fit(call: &ast::Call, parameters: &[Parameter]) -> Option<Vec<DataType>> {
    let position = |(at, arg): (usize, &ast::Argument)| match &arg.name {
        Some(name) => parameters.iter().position(|parameter| parameter.name == name.name),
        None => (at < parameters.len()).then_some(at),
    };
    let positions: Vec<usize> = call.args.iter().enumerate().map(position).collect::<Option<_>>()?;
    let is_complete = parameters.iter().enumerate().all(|(at, own)| own.has_default || positions.contains(&at));
    let lacks_keyword = !call.variadic && parameters.iter().any(|parameter| parameter.is_variadic);
    (is_complete && !lacks_keyword).then(|| positions.iter().map(|at| parameters[*at].data_type).collect())
}
