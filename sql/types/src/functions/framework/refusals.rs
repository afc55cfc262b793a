//! The methods of [`SessionFunctions`](crate::functions::SessionFunctions) that restricted contexts refuse with 0A000.
//!
//! In each macro, `$place` ends the message, as in "sorting without a session".

/// Defines methods that fail. Each entry has the receiver, the types of the arguments and of the result, and the refused action.
macro_rules! refuse {
    ($place:expr; $($method:ident($receiver:ty $(, $type:ty)*) -> $result:ty = $action:literal;)*) => {
        $(fn $method(self: $receiver $(, _: $type)*) -> Result<$result> {
            Err(SqlError::unsupported(format!("{} {}", $action, $place)))
        })*
    };
}

/// Refuses the methods that run a function of the session, a routine or a query.
macro_rules! refuse_code {
    ($place:expr) => {
        fn call(&self, function: SessionFunction, _: &[Datum], _: &EvalContext) -> Result<Datum> {
            Err(SqlError::unsupported(format!("{function}() {}", $place)))
        }

        fn call_for_record(&self, function: SessionFunction, _: &[Datum], _: &EvalContext) -> Result<Option<Row>> {
            Err(SqlError::unsupported(format!("{function}() {}", $place)))
        }

        fn call_routine(self: Arc<Self>, routine: &Routine, _: &[Datum], _: &EvalContext) -> Result<Datum> {
            Err(SqlError::unsupported(format!("calling {}() {}", routine.name, $place)))
        }

        fn open_routine(self: Arc<Self>, routine: &Routine, _: &[Datum], _: &EvalContext) -> Result<FunctionRows> {
            Err(SqlError::unsupported(format!("calling {}() {}", routine.name, $place)))
        }

        refuse! { $place;
            check(&Self, Option<u32>, &EvalContext) -> Vec<Row> = "alluvium_check";
            check_domain(&Self, &Datum, u32, $crate::data_type::custom::Elements, &EvalContext) -> () = "checking a domain";
            check_routine(Arc<Self>, u32, &EvalContext) -> Vec<Row> = "checking a routine";
            locked_rows(&Self, u32) -> Vec<Row> = "pgrowlocks";
            open_query(Arc<Self>, &str, &EvalContext) -> ($crate::RowType, FunctionRows) = "running a query";
            sort_space(&Self) -> (usize, Arc<alluvium_storage::spill::SpillSpace>) = "sorting";
            verify(&Self, $crate::functions::extensions::amcheck::Verification, &EvalContext) -> Vec<String> = "amcheck";
        }
    };
}

/// Refuses the methods that change the role, or that belong to a change of data or of definitions.
macro_rules! refuse_changes {
    ($place:expr) => {
        refuse! { $place;
            as_index_owner(&Self, u32, &mut dyn FnMut() -> Result<()>) -> () = "acting as the owner of an index";
            as_owner(&Self, u32, &mut dyn FnMut() -> Result<()>) -> () = "acting as the owner of a table";
            ask_service(Arc<Self>, &dyn Any, &[Datum], &EvalContext) -> Option<Box<dyn Any>> = "calling a service";
            new_row_version(&Self) -> alluvium_storage::row::RowVersion = "writing a row";
            note_removed_row(&Self, alluvium_storage::row::RowVersion) -> () = "removing a row";
            require_unrestricted(&Self, &str) -> () = "creating session state";
            vacate_database(&Self, u32, bool) -> usize = "waiting for the sessions of a database";
            validate_function(Arc<Self>, u32) -> () = "validating a routine";
        }
    };
}

/// Defines the methods for which the absence of a client has a true answer that grants nothing.
macro_rules! without_client {
    () => {
        // Only a session can turn checks off.
        fn checks_domains_of(&self, _: u32) -> Result<bool> {
            Ok(true)
        }

        fn loads_foreign_data(&self) -> bool {
            false
        }

        // An object without a name is printed as its OID.
        fn relation_name(&self, _: u32) -> Option<String> {
            None
        }

        fn object_name(&self, _: BaseType, _: u32) -> Option<String> {
            None
        }

        // Both `setseed` and the input of an alias fail without their state.
        fn generator(&self) -> Option<&Generator> {
            None
        }

        fn tid_aliases(&self) -> Option<&TidAliases> {
            None
        }

        // The supervision of the thread still ends a cancelled statement.
        fn interrupt(&self) -> Option<&Interrupt> {
            None
        }

        fn scripted_extension(&self) -> Option<u32> {
            None
        }

        fn vector_settings(&self) -> VectorSettings {
            VectorSettings::default()
        }

        // There is no receiver of notices, and no cache of plans that needs to know what was read.
        fn notice(&self, _: SqlError) {}

        fn warn_once(&self, _: SqlError) {}

        fn functions_were_read(&self, _: &str) {}

        fn clock_was_read(&self) {}

        fn clock_reads(&self) -> u64 {
            0
        }
    };
}

pub(crate) use {refuse, refuse_changes, refuse_code, without_client};
