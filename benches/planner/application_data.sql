-- In DuckDB's dialect. Low numbers are the popular ones: tenants, projects, users, words, products, customers, devices.
-- Keys rise with time over 2024 and 2025; old issues are closed and old orders delivered; people and labels belong to the issue's tenant and project.
-- `scaled` multiplies the sizes of the tables that grow with time.
create macro dice(n, salt, sides) as (hash(n::bigint * 256 + salt) % sides::ubigint)::int;
create macro skewed(n, salt, sides) as floor(pow(dice(n, salt, 1000000) / 1e6, 3) * sides)::int;
create macro syllable(n) as substr('bakedimolurasetivonuchaplegritrozuwefaxi', 1 + n % 20 * 2, 2);
create macro word(n) as syllable(n) || syllable(n // 20) || syllable(n // 400) || 'n';
create macro words(n, salt, count) as array_to_string(list_transform(range(count), lambda i: word(skewed(n * 4096 + i, salt, 8000))), ' ');
create macro moment(n, total) as to_timestamp(1704067200 + n::bigint * 63000000 // total);
create macro one_of(list, n, salt) as list[1 + skewed(n, salt, len(list))];
create table tenants as select n, 'tenant ' || n, case when n < 10 then 'enterprise' when n < 80 then 'team' else 'free' end, 'region ' || dice(n, 1, 6),
    json_object('seats', 5000 // n, 'sso', n < 30) from range(1, 501) r(n);
create table users as select n as id, if(n <= 500, n, 1 + skewed(n, 2, 500)) as tenant_id, 'User' || n || '@example.org', word(dice(n, 3, 900)) || ' ' || word(dice(n, 4, 8000)),
    one_of(['member', 'guest', 'admin'], n, 5), dice(n, 6, 10) > 0, if(dice(n, 7, 5) > 0, moment(40000 - skewed(n, 8, 20000), 40000), null), moment(n, 40000) from range(1, 40001) r(n);
create table people as select tenant_id, row_number() over (partition by tenant_id order by id) - 1 as place, id from users;
create table sizes as select tenant_id, count(*) as size from users group by all;
create table projects as select n as id, if(n <= 5, 1, 1 + skewed(n, 9, 500)) as tenant_id, tenant_id as owner_id, word(n), if(dice(n, 10, 8) = 0, 'public', 'private'),
    n > 50 and dice(n, 11, 6) = 0 from range(1, 3001) r(n);
create table members as select p.id, u.id, max(10 * dice(p.id * 64 + i, 12, 5)) from projects p join sizes s using (tenant_id) cross join range(16) r(i)
    join people u on u.tenant_id = p.tenant_id and u.place = dice(p.id * 64 + i, 13, s.size) group by 1, 2 order by 1, 2;
create table milestones as select n, 1 + (n - 1) // 4, 'v' || n % 4, date '2024-06-01' + dice(n, 14, 700) from range(1, 12001) r(n);
create table labels as select n, 1 + (n - 1) // 8, ['bug', 'feature', 'docs', 'question', 'security', 'ui', 'api', 'wontfix'][1 + (n - 1) % 8], substr(md5(n::text), 1, 6) from range(1, 24001) r(n);
create table drawn as select n, p.id as project_id, tenant_id, skewed(n, 16, size) as author, skewed(n, 17, size) as assignee, size
    from range(1, scaled(200000) + 1) r(n) join projects p on p.id = 1 + skewed(n, 15, 3000) join sizes using (tenant_id);
create table issues as select n, d.tenant_id, project_id, row_number() over (partition by project_id order by n), words(n, 18, 6), words(n, 19, 5 + skewed(n, 20, 60)),
    case when dice(n, 21, scaled(200000)) > n * 0.4 * (n / scaled(200000)) then 'closed' else one_of(['open', 'in progress', 'review', 'blocked'], n, 22) end, 1 + skewed(n, 23, 5),
    a.id, if(dice(n, 24, 4) > 0, s.id, null), if(dice(n, 25, 2) = 0, project_id * 4 - dice(n, 26, 4), null), if(n > 1000 and dice(n, 27, 4) = 0, n // 3 - dice(n, 28, 50), null),
    moment(n, scaled(200000)), moment(n + skewed(n, 29, scaled(200000) + 1 - n), scaled(200000)) + to_microseconds(n), if(dice(n, 30, 40) = 0, moment(n + 100, scaled(200000)), null),
    '{' || replace(words(n, 31, dice(n, 32, 4)), ' ', ',') || '}',
    json_object('points', dice(n, 33, 13), 'team', word(skewed(n, 34, 200)), 'customer', json_object('id', skewed(n, 35, 20000), 'tier', one_of(['bronze', 'silver', 'gold'], n, 36)), 'sprint', n // 4000)
    from drawn d join people a on a.tenant_id = d.tenant_id and a.place = author join people s on s.tenant_id = d.tenant_id and s.place = assignee order by n;
create table issue_labels as select distinct n, project_id * 8 - 7 + skewed(n * 4 + i, 37, 8) from drawn, range(3) r(i) where i < dice(n, 38, 4) order by 1, 2;
create table comments as select c, n, a.id, words(c, 40, 4 + skewed(c, 41, 40)), skewed(c, 42, 200), moment(c, scaled(400000))
    from range(1, scaled(400000) + 1) r(c) join drawn d on n = if(dice(c, 39, 20) = 0, 1 + skewed(c, 44, 1 + c // 400), greatest(1, c // 2 - skewed(c, 45, 3000)))
    join people a on a.tenant_id = d.tenant_id and a.place = skewed(c, 43, size) order by c;
create table categories as select n, if(n > 8, n // 5, null), word(n) from range(1, 1501) r(n);
create table products as select n, 1 + skewed(n, 46, 1500), 'SKU-' || lpad(n::text, 7, '0'), words(n, 47, 4), (100 + skewed(n, 48, 90000)) / 100, dice(n, 49, 60),
    json_object('brand', word(skewed(n, 50, 800)), 'color', one_of(['black', 'white', 'red', 'blue', 'green', 'teal'], n, 51), 'sizes', range(dice(n, 52, 4), 5), 'weight', dice(n, 53, 5000))
    from range(1, 30001) r(n);
create table customers as select md5('c' || n)::uuid, 'customer' || n || '@example.org', word(dice(n, 54, 900)) || ' ' || word(dice(n, 55, 8000)), 'C' || skewed(n, 56, 60), moment(n, 60000)
    from range(1, 60001) r(n);
create table orders as select md5('o' || n)::uuid, md5('c' || (1 + floor(pow(dice(n, 57, 1000000) / 1e6, 2) * 60000)::int))::uuid,
    case when dice(n, 58, 30) = 0 then 'cancelled' when n < scaled(147000) then 'delivered' else one_of(['shipped', 'paid', 'pending'], n, 59) end, (500 + skewed(n, 60, 200000)) / 100,
    if(dice(n, 61, 12) = 0, upper(word(skewed(n, 62, 300))), null), moment(n, scaled(150000)) from range(1, scaled(150000) + 1) r(n);
create table order_items as select row_number() over (order by n, i), md5('o' || n)::uuid, 1 + skewed(n * 8 + i, 63, 30000), 1 + skewed(n * 8 + i, 64, 5), (100 + skewed(n * 8 + i, 65, 90000)) / 100
    from range(1, scaled(150000) + 1) r(n), range(6) s(i) where i <= skewed(n, 66, 6) order by 1;
create table payments as select n - scaled(120000), md5('o' || n)::uuid, one_of(['card', 'wallet', 'invoice'], n, 67), (500 + skewed(n, 60, 200000)) / 100,
    json_object('id', 'pay_' || md5(n::text), 'type', one_of(['succeeded', 'failed', 'refunded'], n, 68), 'risk', json_object('score', dice(n, 69, 100), 'rules', string_split(words(n, 70, 6), ' ')),
        'billing', json_object('name', words(n, 71, 2), 'address', json_object('city', word(skewed(n, 72, 500)), 'line1', words(n, 73, 3), 'zip', dice(n, 74, 99999), 'country', 'C' || skewed(n, 75, 60))),
        'card', json_object('brand', one_of(['a', 'b', 'c'], n, 76), 'last4', dice(n, 77, 9999), 'checks', json_object('cvc', 'pass', 'address', null)),
        'lines', list_transform(range(5), lambda i: json_object('sku', 'SKU-' || dice(n * 8 + i, 78, 30000), 'amount', dice(n * 8 + i, 79, 9000), 'tax', 19, 'text', word(dice(n * 8 + i, 80, 8000))))),
    moment(n, scaled(150000)) from range(scaled(120000) + 1, scaled(150000) + 1) r(n);
create table documents as select n, 1 + skewed(n, 81, 3000), words(n, 82, 4), 0, words(n, 83, 1000 + dice(n, 84, 2000)),
    json_object('version', dice(n, 85, 9), 'blocks', list_transform(range(120), lambda i: json_object('id', i, 'type', word(dice(n * 256 + i, 86, 9)), 'text', word(dice(n * 256 + i, 87, 8000)), 'x', i * 7, 'y', dice(n * 256 + i, 88, 900))))
    from range(1, 601) r(n);
create table jobs as select n, one_of(['default', 'mail', 'export'], n, 89), if(n > 40000, 'ready', 'done'), skewed(n, 90, 3), moment(n, 60000), 0, json_object('id', n) from range(1, 60001) r(n);
create table daily_counts as select t, date '2025-09-01' + d::int, k, dice(t * 200 + d, 91, 900) from range(1, 201) r(t), range(100) s(d), (values ('click'), ('view')) v(k) order by 1, 2, 3;
create table events as select n, moment(n, scaled(400000) + 1), 1 + device % 500, device, kind, value from
    (select n, skewed(n, 92, 2000) as device, one_of(['view', 'click', 'save', 'error'], n, 93) as kind, skewed(n, 94, 100000) / 100 as value from range(1, scaled(400000) + 1) r(n));
