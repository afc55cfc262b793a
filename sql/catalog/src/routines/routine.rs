//! The user-defined functions, operators and casts of a catalog, and their lookup along the search path.

use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

use alluvium_syntax::ast::QualifiedName;
use alluvium_types::DataType;
use alluvium_types::functions::extensions::extension_of_function;
use alluvium_types::functions::framework::registry;
use alluvium_types::functions::{FunctionKind, FunctionRef, Overloads, Routine, RoutineBody};

use crate::dependents::referenced;
use crate::persistence::object::ObjectKind;
use crate::snapshot::shared_map::SharedMap;
use crate::{Cast, Catalog, Edge, Function, Oid, Operator, TEMPORARY_SCHEMA_PREFIX};

/// The functions, operators and casts of a database.
#[derive(Clone, Debug, Default)]
pub(crate) struct Routines {
    functions: SharedMap<Oid, Arc<Function>>,
    operators: SharedMap<Oid, Arc<Operator>>,
    casts: SharedMap<Oid, Arc<Cast>>,
    cast_count: usize,
    /// The names of functions and the symbols of operators, each with an OID.
    names: SharedMap<(Arc<str>, Oid), ()>,
    /// The functions that have the name of a built-in one.
    namesakes: SharedMap<Oid, ()>,
}

/// The user-defined functions that a call by name can see.
#[derive(Default)]
pub struct VisibleFunctions<'a> {
    /// The visible functions, in the order of the search path.
    pub functions: Vec<&'a Arc<Function>>,
    /// The number of `functions` that precede the built-in functions. `None` if the built-in functions are not visible.
    pub builtins_at: Option<usize>,
}

/// Methods that add and remove functions, operators and casts.
impl Catalog {
    pub(crate) fn insert_function(&mut self, function: Function) {
        let builtin = Overloads::builtin(&function.name);
        let kinds = [FunctionKind::Scalar, FunctionKind::Aggregate, FunctionKind::Table];
        if kinds.into_iter().any(|kind| builtin.has(kind)) {
            self.routines.namesakes.insert(function.oid, ());
        }
        self.dependents.add(function.oid, referenced(function.edges()));
        self.routines.names.insert((Arc::from(function.name.as_str()), function.oid), ());
        self.routines.functions.insert(function.oid, Arc::new(function));
    }

    pub(crate) fn insert_operator(&mut self, operator: Operator) {
        self.dependents.add(operator.oid, referenced(operator.edges()));
        self.routines.names.insert((Arc::from(operator.name.as_str()), operator.oid), ());
        self.routines.operators.insert(operator.oid, Arc::new(operator));
    }

    pub(crate) fn insert_cast(&mut self, cast: Cast) {
        self.dependents.add(cast.oid, referenced(cast.edges()));
        self.routines.cast_count += usize::from(self.routines.casts.insert(cast.oid, Arc::new(cast)).is_none());
    }

    /// Removes the function, operator or cast with this OID.
    pub(crate) fn remove_routine(&mut self, oid: Oid) {
        let Some(edges) = self.edges_of_routine(oid) else { return };
        self.dependents.remove(oid, referenced(edges));
        let routines = &mut self.routines;
        let function = routines.functions.remove(&oid).map(|function| function.name.clone());
        if let Some(name) = function.or_else(|| routines.operators.remove(&oid).map(|operator| operator.name.clone())) {
            routines.names.remove(&(Arc::from(name), oid));
        }
        routines.namesakes.remove(&oid);
        routines.cast_count -= usize::from(routines.casts.remove(&oid).is_some());
    }
}

/// Lookups by OID.
impl Catalog {
    /// Looks up a user-defined function, procedure or aggregate by OID.
    pub fn function(&self, oid: Oid) -> Option<&Arc<Function>> {
        self.routines.functions.get(&oid)
    }

    /// Returns all user-defined functions, procedures and aggregates, ordered by OID.
    pub fn functions(&self) -> impl Iterator<Item = &Arc<Function>> {
        self.routines.functions.values()
    }

    /// Returns the number of user-defined functions, procedures and aggregates.
    pub(crate) fn function_count(&self) -> usize {
        self.routines.functions.len()
    }

    /// Looks up a user-defined operator by OID.
    pub fn operator(&self, oid: Oid) -> Option<&Arc<Operator>> {
        self.routines.operators.get(&oid)
    }

    /// Returns all user-defined operators, ordered by OID.
    pub fn operators(&self) -> impl Iterator<Item = &Arc<Operator>> {
        self.routines.operators.values()
    }

    /// Looks up a user-defined cast by OID.
    pub fn cast(&self, oid: Oid) -> Option<&Arc<Cast>> {
        self.routines.casts.get(&oid)
    }

    /// Returns all user-defined casts, ordered by OID.
    pub fn casts(&self) -> impl Iterator<Item = &Arc<Cast>> {
        self.routines.casts.values()
    }

    /// Whether there is a user-defined cast.
    #[inline]
    pub fn has_casts(&self) -> bool {
        self.routines.cast_count > 0
    }

    /// The user-defined cast between two types. Domains count as their base types.
    pub fn cast_between(&self, source: DataType, target: DataType) -> Option<&Arc<Cast>> {
        self.casts().find(|cast| cast.source == source.bare() && cast.target == target.bare())
    }

    /// Returns the dependencies of the function, operator or cast with this OID.
    pub(crate) fn edges_of_routine(&self, oid: Oid) -> Option<Vec<Edge>> {
        let edges = self.function(oid).map(|function| function.edges());
        edges.or_else(|| self.operator(oid).map(|found| found.edges())).or_else(|| Some(self.cast(oid)?.edges()))
    }

    /// A call of a scalar function with its declared types, whether it is built in or user-defined.
    pub fn scalar_function(&self, oid: Oid) -> Option<FunctionRef> {
        match self.function(oid) {
            Some(function) => FunctionRef::routine(&Arc::new(function.declared_call())),
            None => {
                let has_oid = |function: &FunctionRef| function.oid() == Some(oid);
                registry::all_scalars().map(FunctionRef::builtin).find(has_oid)
            }
        }
    }
}

/// Lookups by name.
impl Catalog {
    /// Whether any schema has a user-defined function or operator of this name.
    pub fn has_routine_named(&self, name: &str) -> bool {
        self.routines.names.find(|(known, _)| (**known).cmp(name)).is_some()
    }

    fn oids_named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Oid> + 'a {
        self.routines.names.find_all(move |(known, _)| (**known).cmp(name)).map(|((_, oid), ())| *oid)
    }

    /// Returns the user-defined functions with this name in a schema.
    pub fn functions_in(&self, schema: Oid, name: &str) -> Vec<&Arc<Function>> {
        self.oids_named(name).filter_map(|oid| self.function(oid)).filter(|found| found.schema == schema).collect()
    }

    /// Returns the user-defined operators with this symbol in a schema.
    pub fn operators_in(&self, schema: Oid, symbol: &str) -> Vec<&Arc<Operator>> {
        self.oids_named(symbol).filter_map(|oid| self.operator(oid)).filter(|found| found.schema == schema).collect()
    }

    /// Returns the schemas in which functions and operators are looked up, in order. `pg_catalog` is first unless the
    /// search path has it, and the temporary schema is searched only if it is named.
    fn routine_schemas<'a>(schema: Option<&'a str>, search_path: &'a [String]) -> Vec<&'a str> {
        let path = search_path.iter().map(String::as_str);
        match schema {
            Some("pg_temp") => path.filter(|schema| schema.starts_with(TEMPORARY_SCHEMA_PREFIX)).collect(),
            Some(schema) => vec![schema],
            None => {
                let implied = (!search_path.iter().any(|schema| schema == "pg_catalog")).then_some("pg_catalog");
                implied.into_iter().chain(path.filter(|schema| !schema.starts_with(TEMPORARY_SCHEMA_PREFIX))).collect()
            }
        }
    }

    /// Returns the user-defined functions that the name in a call can mean. A name that a stored definition has
    /// resolved to an OID means only one function.
    pub fn functions_of_call(&self, name: &QualifiedName, search_path: &[String]) -> VisibleFunctions<'_> {
        match name.oid() {
            Some(oid) => VisibleFunctions { functions: self.function(oid).into_iter().collect(), builtins_at: None },
            None => match self.written_schema(name) {
                Ok(schema) => self.visible_functions(schema, &name.name, search_path),
                // The binder reports a name in another database.
                Err(_) => VisibleFunctions::default(),
            },
        }
    }

    /// The user-defined functions that a name can mean.
    pub fn visible_functions(&self, schema: Option<&str>, name: &str, search_path: &[String]) -> VisibleFunctions<'_> {
        let mut visible = VisibleFunctions::default();
        for searched in Self::routine_schemas(schema, search_path) {
            if self.has_builtin_function(searched, name, schema.is_some()) {
                visible.builtins_at.get_or_insert(visible.functions.len());
            }
            visible
                .functions
                .extend(self.schema_oid(searched).into_iter().flat_map(|oid| self.functions_in(oid, name)));
        }
        visible
    }

    /// The user-defined function with a name and exactly these input types.
    pub fn function_with_arguments(
        &self,
        schema: Option<&str>,
        name: &str,
        types: &[DataType],
        search_path: &[String],
    ) -> Option<&Arc<Function>> {
        let visible = self.visible_functions(schema, name, search_path);
        let at = visible.functions.iter().position(|function| function.takes(types))?;
        let is_hidden = visible.builtins_at.is_some_and(|builtins| builtins <= at)
            && alluvium_types::functions::framework::oids::function_oid(name, types).is_some();
        (!is_hidden).then(|| visible.functions[at])
    }

    /// The user-defined operator with a symbol and exactly these operands.
    pub fn operator_with_operands(
        &self,
        schema: Option<&str>,
        symbol: &str,
        operands: &[DataType],
        search_path: &[String],
    ) -> Option<&Arc<Operator>> {
        let schemas = Self::routine_schemas(schema, search_path).into_iter().filter_map(|name| self.schema_oid(name));
        schemas.flat_map(|schema| self.operators_in(schema, symbol)).find(|operator| operator.operands() == operands)
    }

    /// The functions that a call with positional arguments can mean, with their declared types.
    pub fn overloads<'n>(&self, called: &'n QualifiedName, search_path: &[String]) -> Overloads<'n> {
        let name = called.name.as_str();
        let is_bare = !called.is_qualified() && called.identity.is_none();
        if is_bare && !self.has_routine_named(name) && extension_of_function(name).is_none() {
            return Overloads::builtin(name);
        }
        let visible = self.functions_of_call(called, search_path);
        let mut overloads = Overloads::new(name);
        for (at, function) in visible.functions.iter().enumerate() {
            if visible.builtins_at == Some(at) {
                overloads.push_builtins();
            }
            overloads.push(&Arc::new(function.declared_call()));
        }
        if visible.builtins_at.is_some() {
            overloads.push_builtins();
        }
        overloads
    }

    /// The operators that a symbol can mean. The built-in ones are always among them: those of extensions are named with the
    /// extension's schema.
    pub fn operator_overloads<'n>(
        &self,
        schema: Option<&str>,
        symbol: &'n str,
        search_path: &[String],
    ) -> Overloads<'n> {
        if !self.has_routine_named(symbol) {
            return Overloads::builtin(symbol);
        }
        let mut overloads = Overloads::new(symbol);
        for searched in Self::routine_schemas(schema, search_path) {
            if searched == "pg_catalog" {
                overloads.push_builtins();
            }
            let found = self.schema_oid(searched).into_iter().flat_map(|oid| self.operators_in(oid, symbol));
            found.filter_map(|operator| self.operator_call(operator)).for_each(|call| overloads.push(&call));
        }
        overloads.push_builtins();
        overloads
    }

    /// The user-defined operators with these OIDs and this symbol.
    pub fn operators_of<'n>(&self, oids: &[Oid], symbol: &'n str) -> Overloads<'n> {
        let mut overloads = Overloads::new(symbol);
        let found = oids.iter().filter_map(|oid| self.operator(*oid)).filter(|operator| operator.name == symbol);
        found.filter_map(|operator| self.operator_call(operator)).for_each(|call| overloads.push(&call));
        overloads
    }

    /// A call of an operator, with its declared types.
    fn operator_call(&self, operator: &Operator) -> Option<Arc<Routine>> {
        let function = self.scalar_function(operator.function)?;
        let call = function.as_routine().map(|call| Routine::clone(call)).unwrap_or_else(|| Routine {
            oid: operator.function,
            name: String::new(),
            operator: None,
            args: Vec::new(),
            parameters: operator.operands(),
            result: operator.result,
            row_type: None,
            strict: function.is_strict(),
            volatility: function.volatility(),
            leakproof: function.is_leakproof(),
            cost: function.cost(),
            collation: None,
            body: RoutineBody::Builtin(function.clone()),
        });
        Some(Arc::new(Routine {
            name: operator.name.clone(),
            operator: Some(operator.oid),
            args: operator.operands(),
            ..call
        }))
    }
}

/// Versions, for the plan cache.
impl Catalog {
    /// Returns a digest of the functions with these names. It also covers the objects that can affect a statement that
    /// names no such function: casts, operators, extensions, and functions named like built-in ones.
    pub fn routines_version(&self, names: &[Box<str>]) -> u64 {
        let mut hasher = foldhash::quality::FixedState::with_seed(1).build_hasher();
        let mut add = |kind: ObjectKind, oid: Oid, schema: Option<Oid>| {
            (self.row_version(kind, oid), schema.and_then(|schema| self.schema_name(schema))).hash(&mut hasher);
        };
        let named = names.iter().flat_map(|name| self.oids_named(name));
        let functions = named.chain(self.routines.namesakes.iter().map(|(oid, ())| *oid));
        let functions = functions.chain(self.operators().map(|operator| operator.function));
        for oid in functions.chain(self.casts().filter_map(|cast| cast.function())) {
            add(ObjectKind::Function, oid, self.function(oid).map(|function| function.schema));
        }
        self.operators().for_each(|operator| add(ObjectKind::Operator, operator.oid, Some(operator.schema)));
        self.casts().for_each(|cast| add(ObjectKind::Cast, cast.oid, None));
        self.extensions().for_each(|extension| (extension.oid, self.schema_name(extension.schema)).hash(&mut hasher));
        self.built_in_acls.restricted_digest.hash(&mut hasher);
        hasher.finish()
    }
}
