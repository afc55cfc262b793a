-- Everyday statements on the tables of benches/costs/schema.sql, in the format of benches/costs/cases.py.
-- They are chosen for breadth: each common operator, type and kind of plan should run often enough not to count as cold.

-- page_by_key: 1 + k * 53 % 9000
select id, email, name, plan, balance, created_at from accounts where id between $1 and $1 + 60 order by name;

-- distinct_in_range text: 1 + k * 59 % 49000
select distinct note from invoices where id >= $1 and id < $1 + 120 order by 1;

-- sums_in_range: 1 + k * 61 % 79000
select count(*), sum(bytes), avg(parent_id), min(name), max(id) from folders where id > $1 and id <= $1 + 150;

-- newest_first unnamed: 1 + k * 67 % 10000
select id, body, score from replies where account_id = $1 order by created_at desc limit 10 offset 2;

-- exists_and_not: 1 + k * 71 % 9900
select a.id from accounts a where a.id between $1 and $1 + 40 and exists (select from posts p where p.account_id = a.id and p.status <> 'draft')
    and not exists (select from ledger l where l.account_id = a.id) and a.id not in (select followed from follows where follower = $1);

-- three_tables text: 1 + k * 73 % 3900
select a.name, p.title, count(r.id), max(r.created_at) from accounts a join posts p on p.account_id = a.id left join replies r on r.post_id = p.id
    where a.id in ($1, $1 + 1, $1 + 2) group by a.name, p.id having count(*) > 0 order by 3 desc, 2;

-- conditions: 1 + k * 79 % 48000
select case when amount > 1000 then 'large' when amount is null or state = 'void' then 'none' else 'small' end, coalesce(nullif(note, ''), state),
    greatest(amount, 10), least(id, account_id), amount between 5 and 50, state in ('open', 'paid'), note is not distinct from state, not (id % 2 = 0)
    from invoices where id between $1 and $1 + 500;

-- arithmetic: 1 + k * 83 % 48000
select round(amount * 1.19, 2), amount / 3, abs(amount - 100), ceil(amount), id * 3 + account_id / 7 - 1, id::float8 / 3.5, sqrt(id), power(account_id, 2),
    amount::int, amount::float8, id::text, id::numeric + amount from invoices where id between $1 and $1 + 500;

-- strings: 1 + k * 89 % 9000
select lower(name), upper(email), length(name), substring(email from 3 for 8), trim(name), split_part(email, '@', 2), position('@' in email), left(name, 4),
    replace(name, ' ', '_'), concat_ws(', ', name, plan, id), format('%s <%s>', name, email), lpad(id::text, 8, '0'), md5(email), name::varchar(40), plan::char(12)
    from accounts where id between $1 and $1 + 400;

-- patterns: moment(k * 97 % 90000)
select count(*) filter (where path like '/ba%'), count(*) filter (where agent ilike '%BABA%'), count(*) filter (where path ~ '^/[a-k]\w+/\d{3}$'),
    max(regexp_replace(path, '\d+', 'N', 'g')) from (select * from requests where at >= $1 order by at limit 1000) r;

-- times: moment(k * 101 % 90000)
select date_trunc('hour', at), extract(dow from at), at::date + 30, at + interval '1 month', to_char(at, 'YYYY-MM-DD HH24:MI'), at at time zone 'Europe/Paris',
    at - $1, at < now(), client << '10.0.1.0/24' from requests where at >= $1 order by at limit 400;

-- documents: 1 + k * 103 % 9000
select settings->>'theme', (settings->'limits'->>'posts')::int, settings @> '{"digest": true}', settings ? 'theme', settings || '{"seen": 1}',
    jsonb_path_query_first(settings, '$.limits.posts'), settings::text::jsonb, e.key from accounts, jsonb_each(settings) e where id between $1 and $1 + 150;

-- arrays: word(k % 40)
select id, tags[1], cardinality(tags), array_to_string(tags, ','), t from (select * from posts where tags @> array[$1::text] limit 300) p, unnest(tags) t;

-- windows: k * 107 % 990
select device, at, row_number() over w, rank() over (order by battery), lag(value) over w, sum(value) over w, avg(battery) over (w rows 5 preceding)
    from readings where device between $1 and $1 + 4 window w as (partition by device order by at);

-- groups: k * 109 % 970
select battery, count(distinct device), sum(value), avg(value), stddev(value), bool_or(value > 100), percentile_cont(0.5) within group (order by value),
    array_agg(device order by at), string_agg(device::text, ',') from readings where device between $1 and $1 + 20 group by battery;

-- sets: 1 + k * 113 % 9000
with mine as (select followed as id from follows where follower between $1 and $1 + 60)
    (select id from mine union select id from accounts where id between $1 and $1 + 300) except select follower from follows where follower = $1
    union all select distinct on (account_id) account_id from invoices where account_id between $1 and $1 + 40;

-- scan_by_rows text most=3: k
setup create temporary table recent as select * from requests limit 40000;
select status, agent, count(*), sum(millis) from recent where millis > $1 group by 1, 2 order by 4 desc limit 20;
select count(*), max(a.path) from recent a join recent b on a.at = b.at and b.status = 200 where a.millis < 300 + $1;
select path, millis from recent order by path, millis desc offset 39990;

-- report text most=3: k
select a.plan, date_trunc('month', r.created_at), count(*), avg(r.score), count(distinct r.post_id) from replies r join accounts a on a.id = r.account_id
    where r.score >= $1 % 5 group by 1, 2 order by 1, 2;

-- edit_in_a_block: 1000000 + k, word(k), 1 + k * 127 % 50000
setup create table notes (id int primary key, rank int not null default 0, code char(20) not null default '', body varchar(200), folder int);
setup create index on notes (rank);
setup insert into notes select n, n * 7919 % 50000, word(n), word(n * 3), n % 100 from generate_series(1, 50000) n;
begin;
select body from notes where id = $3 for update;
update notes set rank = rank + 1 where id = $3;
update notes set code = $2 where id = $3;
savepoint edit;
insert into notes (id, rank, body) values ($1, $3, $2) returning id;
release edit;
delete from notes where id = $1;
commit;

-- single_writes unnamed: 2000000 + k, word(k)
insert into notes (id, body) values ($1, $2);
update notes set body = body || '!', folder = null where id = $1 returning *;
delete from notes where id = $1 - 50;

-- bulk_writes text most=10: k * 1000 % 50000
update notes set rank = rank + 7, body = upper(body) where id > $1 and id <= $1 + 1000;
merge into notes n using generate_series($1 + 500, $1 + 1000) s on n.id = s when matched then update set folder = 1 when not matched then insert (id) values (s);

-- pool_routine text: k
set application_name = 'shop';
begin isolation level repeatable read;
select set_config('app.tenant', '7', true), current_setting('app.tenant'), now() is null, gen_random_uuid() is null;
rollback;
select 1;

-- serializable: 1 + k * 131 % 50000
begin isolation level serializable;
select rank from notes where id = $1;
update notes set folder = 2 where id = $1;
commit;

-- introspection unnamed most=30: ["posts", "accounts", "replies"][k % 3]
select a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid), a.attnotnull from pg_attribute a
    left join pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum where a.attrelid = $1::regclass and a.attnum > 0 order by a.attnum;

-- nearest most=100: "[" + ",".join(str((k * 7 + i * i) % 97 / 97) for i in range(64)) + "]"
setup create extension vector;
setup create table embeddings as select n as id, array(select sin(n * i + n / 50) from generate_series(1, 64) i)::vector(64) as v from generate_series(1, 4000) n;
setup create index on embeddings using hnsw (v vector_cosine_ops);
select id from embeddings order by v <=> $1::vector limit 10;
