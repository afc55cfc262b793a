//! Views of `information_schema` that hold nothing here: foreign tables and so on.

use alluvium_base::error::Result;

use crate::system::SystemContext;
use crate::system::rows::{Rows, system_views};

system_views! { "information_schema"
    13275 column_column_usage = empty {
        table_catalog: NAME, table_schema: NAME, table_name: NAME, column_name: NAME, dependent_column: NAME
    }
    13503 column_options = empty {
        table_catalog: NAME, table_schema: NAME, table_name: NAME, column_name: NAME, option_name: NAME,
        option_value: VARCHAR
    }
    13315 domain_udt_usage = empty {
        udt_catalog: NAME, udt_schema: NAME, udt_name: NAME, domain_catalog: NAME, domain_schema: NAME,
        domain_name: NAME
    }
    13511 foreign_data_wrapper_options = empty {
        foreign_data_wrapper_catalog: NAME, foreign_data_wrapper_name: NAME, option_name: NAME, option_value: VARCHAR
    }
    13515 foreign_data_wrappers = empty {
        foreign_data_wrapper_catalog: NAME, foreign_data_wrapper_name: NAME, authorization_identifier: NAME,
        library_name: VARCHAR, foreign_data_wrapper_language: VARCHAR
    }
    13524 foreign_server_options = empty {
        foreign_server_catalog: NAME, foreign_server_name: NAME, option_name: NAME, option_value: VARCHAR
    }
    13528 foreign_servers = empty {
        foreign_server_catalog: NAME, foreign_server_name: NAME, foreign_data_wrapper_catalog: NAME,
        foreign_data_wrapper_name: NAME, foreign_server_type: VARCHAR, foreign_server_version: VARCHAR,
        authorization_identifier: NAME
    }
    13537 foreign_table_options = empty {
        foreign_table_catalog: NAME, foreign_table_schema: NAME, foreign_table_name: NAME, option_name: NAME,
        option_value: VARCHAR
    }
    13541 foreign_tables = empty {
        foreign_table_catalog: NAME, foreign_table_schema: NAME, foreign_table_name: NAME,
        foreign_server_catalog: NAME, foreign_server_name: NAME
    }
    13450 role_udt_grants = empty {
        grantor: NAME, grantee: NAME, udt_catalog: NAME, udt_schema: NAME, udt_name: NAME, privilege_type: VARCHAR,
        is_grantable: VARCHAR
    }
    13430 transforms = empty {
        udt_catalog: NAME, udt_schema: NAME, udt_name: NAME, specific_catalog: NAME, specific_schema: NAME,
        specific_name: NAME, group_name: NAME, transform_type: VARCHAR
    }
    13435 triggered_update_columns = crate::system::triggers::update_columns {
        trigger_catalog: NAME, trigger_schema: NAME, trigger_name: NAME, event_object_catalog: NAME,
        event_object_schema: NAME, event_object_table: NAME, event_object_column: NAME
    }
    13445 udt_privileges = empty {
        grantor: NAME, grantee: NAME, udt_catalog: NAME, udt_schema: NAME, udt_name: NAME, privilege_type: VARCHAR,
        is_grantable: VARCHAR
    }
    13550 user_mapping_options = empty {
        authorization_identifier: NAME, foreign_server_catalog: NAME, foreign_server_name: NAME, option_name: NAME,
        option_value: VARCHAR
    }
    13555 user_mappings = empty {
        authorization_identifier: NAME, foreign_server_catalog: NAME, foreign_server_name: NAME
    }
}

fn empty(_: &SystemContext<'_>, _: &mut Rows) -> Result<()> {
    Ok(())
}
