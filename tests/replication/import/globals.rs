//! Definitions that neither a dump nor the stream carries.

use super::{Move, START};
use crate::replication::run;

#[test]
fn the_cutover_has_the_latest_roles() {
    let import = Move::new("postgres", "app");
    run(
        import.source,
        "CREATE ROLE leaver LOGIN PASSWORD 'x' IN ROLE shop; GRANT CREATE ON DATABASE postgres TO readers",
    );
    import.ctl(&START);
    run(
        import.source,
        "DROP ROLE leaver; CREATE ROLE joiner LOGIN PASSWORD 'y' IN ROLE readers; REVOKE readers FROM shop;
         ALTER ROLE shop NOBYPASSRLS PASSWORD 'z'; ALTER ROLE shop RESET synchronous_commit;
         REVOKE CREATE ON DATABASE postgres FROM readers",
    );
    import.ctl(&["cutover"]);
    let roles = "SELECT rolname, a.rolpassword, a.rolbypassrls, rolconfig, pg_has_role(rolname, 'readers', 'MEMBER'),
                     has_database_privilege(rolname, current_database(), 'CREATE')
                 FROM pg_authid a JOIN pg_roles USING (rolname) WHERE a.rolcanlogin AND NOT a.rolsuper ORDER BY 1";
    assert_eq!(import.at_target(roles), run(import.source, roles));
}
