-- COPY FROM with a condition, into partitions and through triggers.
create table reading (id int, site text, value int) partition by list (site);
create table reading_north partition of reading for values in ('north');
create table reading_other partition of reading default;
create function halve() returns trigger language plpgsql as $$ begin new.value := new.value / 2; return new; end $$;
create trigger halve before insert on reading_north for each row execute function halve();
create function total() returns trigger language plpgsql as $$ begin raise notice 'sum %', (select sum(value) from added); return null; end $$;
create trigger total after insert on reading referencing new table as added execute function total();
copy reading from stdin where value > 0;
1	north	10
2	south	-1
3	south	7
4	north	\N
\.
select tableoid::regclass, * from reading order by id;
drop table reading;
drop function halve, total;
-- A function that COPY calls cannot change the table.
create function widen() returns int language plpgsql as $$ begin alter table widened alter a type bigint; return 1; end $$;
create table widened (a int, b int default widen());
\set VERBOSITY sqlstate
copy widened (a) from stdin;
1
\.
drop table widened;
drop function widen;
