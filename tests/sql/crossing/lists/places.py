"""The places of a statement. The tested session runs the `sql` of an entry, one line at a time.

`{rows}` stands for the statement, and `{value}` for a query that returns the statement's rows as one text. `@` before a number marks
the point at which the caller can pause. A place shows the answer in its own rows, or stores it in the table `sink`.
"""

from .entry import Entry, Trait

READS_ONLY = Trait.STATEMENT_WRITES
BODY = "DECLARE answer text; BEGIN RAISE NOTICE 'called routine'; {value} INTO answer; RETURN answer; END"
# The argument is not a constant, because only PostgreSQL calls an IMMUTABLE function while it plans.
CALL = "SELECT routine((SELECT @1))"
INSERT = "INSERT INTO sink (n) VALUES (@1)"


def routine(volatility, definition=f"LANGUAGE plpgsql AS $$ {BODY} $$", sql=CALL, setup="", traits=Trait.NONE):
    """A place that reaches the statement through the function `routine(int)`."""
    setup = f"CREATE FUNCTION routine(int) RETURNS text {volatility} {definition}; {setup}"
    if volatility == "VOLATILE":
        return Entry(sql, traits | Trait.STAYS, setup=setup)
    return Entry(sql, traits, READS_ONLY, setup)


def before_trigger(volatility):
    """A trigger that puts the answer into the new row."""
    setup = f"""
        CREATE FUNCTION fire() RETURNS trigger {volatility} LANGUAGE plpgsql AS $$ BEGIN {{value}} INTO NEW.answer; RETURN NEW; END $$;
        CREATE TRIGGER fire BEFORE INSERT ON sink FOR EACH ROW EXECUTE FUNCTION fire()"""
    return Entry(INSERT, Trait.WRITES, Trait.NONE if volatility == "VOLATILE" else READS_ONLY, setup)


def constraint_trigger(volatility, timing):
    """A trigger that runs at the end of the caller, or at the commit."""
    setup = f"""
        CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN UPDATE sink SET answer = routine(@1); RETURN NULL; END $$;
        CREATE CONSTRAINT TRIGGER fire AFTER INSERT ON sink INITIALLY {timing} FOR EACH ROW EXECUTE FUNCTION fire()"""
    traits = Trait.WRITES | Trait.DEFERRED if timing == "DEFERRED" else Trait.WRITES
    return routine(volatility, sql="INSERT INTO sink VALUES (1)", setup=setup, traits=traits)


def default(volatility):
    """The default of a column. A default cannot hold a subquery, so the caller pauses in the query that gives the row."""
    setup = "ALTER TABLE sink ALTER answer SET DEFAULT routine(1)"
    return routine(volatility, sql="INSERT INTO sink (n) SELECT 1 WHERE @1 = 1", setup=setup, traits=Trait.WRITES)


def policy(value):
    """The table `guarded`, whose visible rows spell a hash of a value."""
    return f"""
        CREATE TABLE guarded AS SELECT generate_series(0, 23) AS bit;
        ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        CREATE POLICY spell ON guarded USING (get_bit(decode(md5(({value})), 'hex'), bit) = 1)"""


PLACES = {
    "plain": Entry("{rows}", Trait.NO_CALLER),
    "with": Entry("{value}", Trait.NO_CALLER),
    "subquery": Entry("SELECT CASE WHEN @1 = 1 THEN ({value}) END", excludes=READS_ONLY),
    "prepared": Entry("EXECUTE prepared", Trait.NO_CALLER),
    "bound": Entry("BIND prepared", Trait.NO_CALLER),
    "cursor": Entry("DECLARE c CURSOR FOR {rows}\nSELECT @1\nFETCH ALL c\nCLOSE c", Trait.STAYS | Trait.NEEDS_BLOCK, READS_ONLY),
    "held-cursor": Entry("DECLARE c CURSOR WITH HOLD FOR {rows}\nSELECT @1\nFETCH ALL c\nCLOSE c", Trait.STAYS, READS_ONLY),
    "cursor-of-routine": routine(
        "STABLE", sql="DECLARE c CURSOR FOR SELECT routine(1)\nSELECT @1\nFETCH ALL c", traits=Trait.STAYS | Trait.NEEDS_BLOCK
    ),
    "view": Entry("SELECT * FROM shown", Trait.NO_CALLER, READS_ONLY, "CREATE VIEW shown AS {rows}"),
    "view-of-routine": routine("STABLE", sql="SELECT * FROM shown", setup=f"CREATE VIEW shown WITH (security_barrier) AS {CALL}"),
    "volatile": routine("VOLATILE"),
    "stable": routine("STABLE"),
    "immutable": routine("IMMUTABLE"),
    "stable-twice": routine("STABLE", sql="SELECT routine(1), routine(@2)"),
    # Without SECURITY DEFINER, PostgreSQL would try to inline these two, and would lock their tables before the pause.
    "volatile-sql": routine("VOLATILE", "SECURITY DEFINER LANGUAGE sql AS $$ {value} $$"),
    "stable-sql": routine("STABLE", "SECURITY DEFINER LANGUAGE sql AS $$ {value} $$"),
    "atomic": routine("STABLE", "BEGIN ATOMIC {value}; END", traits=Trait.LOCKS_EARLY),
    "dynamic": routine("STABLE", "LANGUAGE plpgsql AS $$ DECLARE v text; BEGIN EXECUTE $q$ {value} $q$ INTO v; RETURN v; END $$"),
    "loop": routine("STABLE", "LANGUAGE plpgsql AS $$ DECLARE v text; BEGIN FOR v IN {value} LOOP END LOOP; RETURN v; END $$"),
    "handler": routine(
        "VOLATILE", f"LANGUAGE plpgsql AS $$ BEGIN {BODY}; EXCEPTION WHEN integrity_constraint_violation THEN RETURN SQLSTATE; END $$"
    ),
    "inlined": Entry(
        "SELECT * FROM inlined()", Trait.NO_CALLER, READS_ONLY, "CREATE FUNCTION inlined() RETURNS SETOF text STABLE LANGUAGE sql AS $$ {value} $$"
    ),
    "procedure": Entry(
        "CALL work(NULL)", Trait.STAYS, setup="CREATE PROCEDURE work(OUT v text) LANGUAGE plpgsql AS $$ BEGIN PERFORM @1; {value} INTO v; END $$"
    ),
    "trigger": before_trigger("VOLATILE"),
    "stable-trigger": before_trigger("STABLE"),
    "after-trigger": constraint_trigger("VOLATILE", "IMMEDIATE"),
    "deferred-check": constraint_trigger("VOLATILE", "DEFERRED"),
    "stable-deferred-check": constraint_trigger("STABLE", "DEFERRED"),
    "policy": Entry("SELECT sum(1 << bit) FROM guarded", Trait.NO_CALLER, READS_ONLY, policy("{value}")),
    "policy-of-routine": routine("STABLE", sql="SELECT sum(1 << bit) FROM guarded", setup=policy(CALL)),
    "default": default("VOLATILE"),
    "stable-default": default("STABLE"),
}
