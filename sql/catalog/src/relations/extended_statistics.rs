//! Extended statistics: the objects of CREATE STATISTICS, and the results of ANALYZE for them.
//!
//! An object is stored in the row of its table, and its results in the row of the table's statistics. Its *keys* are its columns
//! followed by its expressions.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::text::quote_identifier;
use alluvium_types::{DataType, Datum};
use serde::{Deserialize, Serialize};

use crate::persistence::datum_codec::{decode_datum, encode_datum};
use crate::persistence::statistics::StoredColumnStatistics;
use crate::stored::{Definition, Deparser};
use crate::{Catalog, ColumnStatistics, Derived, Oid, Table};

/// A bit set of the keys (columns and expressions) of an extended statistics object.
pub type KeySet = u8;

/// The maximum number of keys in a statistics object, as in PostgreSQL.
pub const MAX_STATISTICS_KEYS: usize = KeySet::BITS as usize;

/// The numbers of the keys in a set, ascending.
pub fn keys_in(set: KeySet) -> impl Iterator<Item = usize> {
    (0..MAX_STATISTICS_KEYS).filter(move |key| set & (1 << key) != 0)
}

/// A kind of statistics over several keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum StatisticsKind {
    Distinct,
    Dependencies,
    CommonValues,
}

impl StatisticsKind {
    /// All kinds, in the order of `stxkind`.
    pub const ALL: [Self; 3] = [Self::Distinct, Self::Dependencies, Self::CommonValues];

    /// Returns the kind's name in CREATE STATISTICS.
    pub fn name(self) -> &'static str {
        match self {
            Self::Distinct => "ndistinct",
            Self::Dependencies => "dependencies",
            Self::CommonValues => "mcv",
        }
    }

    /// Returns the kind's letter in `stxkind`.
    pub fn letter(self) -> &'static str {
        match self {
            Self::Distinct => "d",
            Self::Dependencies => "f",
            Self::CommonValues => "m",
        }
    }
}

/// A row of `pg_statistic_ext`. Its keys never change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct StatisticsObject {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// The kinds of statistics to collect. Empty if the object's only key is an expression.
    pub kinds: Vec<StatisticsKind>,
    /// Positions in [`Table::columns`], ascending.
    pub columns: Vec<usize>,
    pub expressions: Vec<Definition>,
    /// `stxstattarget`, where it is set.
    pub target: Option<i32>,
    /// The object's expressions, bound on first use.
    #[serde(skip)]
    pub program: Derived,
}

impl StatisticsObject {
    /// Returns whether any column or expression of the statistics object reads `column`.
    pub fn reads(&self, column: usize) -> bool {
        self.columns.contains(&column) || self.expressions.iter().any(|expression| expression.reads(column))
    }
}

/// The results of ANALYZE for an extended statistics object.
#[derive(Clone, Debug, Default)]
pub struct ExtendedStatistics {
    /// The OID of the statistics object.
    pub object: Oid,
    /// The types of the keys at the time of ANALYZE.
    pub types: Vec<DataType>,
    /// The number of distinct combinations for each set of two or more keys.
    pub distinct: Vec<(KeySet, f64)>,
    /// The functional dependencies that hold for some rows.
    pub dependencies: Vec<FunctionalDependency>,
    /// The most common combinations, most common first.
    pub common: Vec<Combination>,
    /// The statistics of each expression.
    pub expressions: Vec<ColumnStatistics>,
}

/// The degree to which some keys determine another.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct FunctionalDependency {
    pub determinant: KeySet,
    pub dependent: usize,
    /// The share of the rows in groups of the determinant that have one value of the dependent key, 0 to 1.
    pub degree: f64,
}

/// A combination of values, with one value for each key of a statistics object.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Combination {
    pub values: Vec<Datum>,
    /// The fraction of rows that have this combination of values.
    pub frequency: f64,
    /// The fraction of rows that would have this combination if the keys were independent.
    pub base_frequency: f64,
}

/// [`ExtendedStatistics`] as stored.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredExtendedStatistics {
    object: Oid,
    types: Vec<DataType>,
    distinct: Vec<(KeySet, f64)>,
    dependencies: Vec<FunctionalDependency>,
    common: Vec<(Vec<Option<String>>, f64, f64)>,
    expressions: Vec<StoredColumnStatistics>,
}

impl StoredExtendedStatistics {
    pub fn new(found: &ExtendedStatistics) -> Self {
        let combination = |own: &Combination| {
            (own.values.iter().map(|value| encode_datum(value, None)).collect(), own.frequency, own.base_frequency)
        };
        Self {
            object: found.object,
            types: found.types.clone(),
            distinct: found.distinct.clone(),
            dependencies: found.dependencies.clone(),
            common: found.common.iter().map(combination).collect(),
            expressions: found.expressions.iter().map(StoredColumnStatistics::new).collect(),
        }
    }

    pub fn restore(self) -> Result<ExtendedStatistics> {
        let Self { object, types, distinct, dependencies, common: stored, expressions } = self;
        let mut common = Vec::with_capacity(stored.len());
        for (values, frequency, base_frequency) in stored {
            let values = values.iter().zip(&types).map(|(text, of)| decode_datum(text.as_deref(), *of, None));
            common.push(Combination { values: values.collect::<Result<_>>()?, frequency, base_frequency });
        }
        let expressions = expressions.into_iter().map(StoredColumnStatistics::restore).collect::<Result<_>>()?;
        Ok(ExtendedStatistics { object, types, distinct, dependencies, common, expressions })
    }
}

impl Table {
    /// Returns the results of the last ANALYZE for one of the table's statistics objects.
    pub fn extended_statistics(&self, object: &StatisticsObject) -> Option<&ExtendedStatistics> {
        self.statistics.as_ref()?.extended.iter().find(|found| found.object == object.oid)
    }
}

/// A statistics object with its table.
pub type TableStatisticsObject<'a> = (&'a Arc<Table>, &'a StatisticsObject);

impl Catalog {
    /// All statistics objects.
    pub fn statistics_objects(&self) -> impl Iterator<Item = TableStatisticsObject<'_>> {
        self.tables().flat_map(|table| table.statistics_objects.iter().map(move |object| (table, object)))
    }

    /// Looks up a statistics object by OID.
    pub fn statistics_object(&self, oid: Oid) -> Option<TableStatisticsObject<'_>> {
        let mut tables = self.owners_of(oid).filter_map(|owner| self.table(owner));
        tables.find_map(|table| Some((table, table.statistics_objects.iter().find(|object| object.oid == oid)?)))
    }

    /// Looks up a statistics object by name in a schema.
    pub fn statistics_object_in(&self, schema: Oid, name: &str) -> Option<TableStatisticsObject<'_>> {
        self.statistics_objects().find(|(_, object)| object.schema == schema && object.name == name)
    }

    /// Looks up a statistics object by name, in `schema` if it is given and otherwise along the search path.
    pub fn statistics_object_named(
        &self,
        schema: Option<&str>,
        name: &str,
        search_path: &[String],
    ) -> Option<TableStatisticsObject<'_>> {
        self.searched_schemas(schema, search_path).find_map(|schema| self.statistics_object_in(schema, name))
    }

    /// Returns whether the search path finds a statistics object by its name alone.
    pub fn is_statistics_object_visible(&self, object: &StatisticsObject, search_path: &[String]) -> bool {
        self.statistics_object_named(None, &object.name, search_path).is_some_and(|(_, found)| found.oid == object.oid)
    }

    /// Returns the name of a statistics object, qualified if the search path does not find it.
    pub fn statistics_object_name(&self, object: &StatisticsObject, search_path: &[String]) -> String {
        match self.is_statistics_object_visible(object, search_path) {
            true => quote_identifier(&object.name),
            false => self.qualified_name(object.schema, &object.name),
        }
    }
}

impl Deparser<'_> {
    /// Implements `pg_get_statisticsobjdef_columns`.
    pub(crate) fn statistics_keys(&self, statistics: TableStatisticsObject<'_>) -> Result<String> {
        let (table, object) = statistics;
        let columns = object.columns.iter().map(|at| Ok(quote_identifier(&table.columns[*at].name)));
        let expressions = object.expressions.iter().map(|expression| self.index_key(expression, table, true));
        Ok(columns.chain(expressions).collect::<Result<Vec<_>>>()?.join(", "))
    }

    /// Implements `pg_get_statisticsobjdef_expressions`.
    pub(crate) fn statistics_expressions(&self, statistics: TableStatisticsObject<'_>) -> Result<Vec<String>> {
        let (table, object) = statistics;
        object.expressions.iter().map(|expression| self.expression(expression, Some(table), false)).collect()
    }

    /// Implements `pg_get_statisticsobjdef`.
    pub(crate) fn statistics_definition(&self, statistics: TableStatisticsObject<'_>) -> Result<String> {
        let (table, object) = statistics;
        let names: Vec<&str> = object.kinds.iter().map(|kind| kind.name()).collect();
        let is_default = names.is_empty() || names.len() == StatisticsKind::ALL.len();
        Ok(format!(
            "CREATE STATISTICS {}{} ON {} FROM {}",
            self.catalog.qualified_name(object.schema, &object.name),
            if is_default { String::new() } else { format!(" ({})", names.join(", ")) },
            self.statistics_keys((table, object))?,
            self.catalog.relation_name(table.oid, self.search_path).unwrap_or_default(),
        ))
    }
}
