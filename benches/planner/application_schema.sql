-- An issue tracker for many tenants, a shop, and their surroundings. Indexes and references follow the load, as in a dump.
create extension pg_trgm;
create table tenants (id int primary key, name text not null, plan text not null, region text not null, settings jsonb not null);
create table users (id bigint primary key, tenant_id int not null, email text not null, name text not null, role text not null, active bool not null,
    last_seen_at timestamptz, created_at timestamptz not null);
create table projects (id bigint primary key, tenant_id int not null, owner_id bigint not null, name text not null, visibility text not null, archived bool not null);
create table members (project_id bigint, user_id bigint, level int not null, primary key (project_id, user_id));
create table milestones (id bigint primary key, project_id bigint not null, title text not null, due_on date);
create table labels (id bigint primary key, project_id bigint not null, name text not null, color text not null);
create table issues (id bigint primary key, tenant_id int not null, project_id bigint not null, number int not null, title text not null, body text,
    status text not null, priority smallint not null, author_id bigint not null, assignee_id bigint, milestone_id bigint, parent_id bigint,
    created_at timestamptz not null, updated_at timestamptz not null, deleted_at timestamptz, tags text[] not null, custom jsonb not null,
    search tsvector generated always as (to_tsvector('simple', title)) stored);
create table issue_labels (issue_id bigint, label_id bigint, primary key (issue_id, label_id));
create table comments (id bigint primary key, issue_id bigint not null, author_id bigint not null, body text not null, score int not null, created_at timestamptz not null);
create table categories (id int primary key, parent_id int, name text not null);
create table products (id bigint primary key, category_id int not null, sku text not null, name text not null, price numeric(10, 2) not null, stock int not null, attributes jsonb not null);
create table customers (id uuid primary key, email text not null, name text not null, country text not null, created_at timestamptz not null);
create table orders (id uuid primary key, customer_id uuid not null, status text not null, total numeric(12, 2) not null, coupon text, placed_at timestamptz not null);
create table order_items (id bigint primary key, order_id uuid not null, product_id bigint not null, quantity int not null, price numeric(10, 2) not null);
create table payments (id bigint primary key, order_id uuid not null, provider text not null, amount numeric(12, 2) not null, payload jsonb not null, created_at timestamptz not null);
create table documents (id bigint primary key, project_id bigint not null, title text not null, views int not null, body text not null, layout jsonb not null);
create table jobs (id bigint primary key, queue text not null, state text not null, priority int not null, run_at timestamptz not null, attempts int not null, args jsonb not null);
create table daily_counts (tenant_id int, day date, kind text, n bigint not null, primary key (tenant_id, day, kind));
create table events (id bigint, at timestamptz not null, tenant_id int not null, device int not null, kind text not null, value float8 not null, primary key (id, at)) partition by range (at);
do $$ begin for m in 0..23 loop
    execute format('create table events_%s partition of events for values from (%L) to (%L)', m,
        timestamptz '2024-01-01' + m * interval '1 month', timestamptz '2024-02-01' + m * interval '1 month');
end loop; end $$;
do $$ begin execute 'create table contacts (id bigint primary key, tenant_id int not null, '
    || (select string_agg(format('t%s text, n%s int, d%s timestamptz', i, i, i), ', ' order by i) from generate_series(1, 20) i) || ')'; end $$;
-- after the load
create unique index on users (lower(email));
create index on users (tenant_id, name);
create index on users using gin (name gin_trgm_ops);
create index on projects (tenant_id);
create index on members (user_id);
create index on milestones (project_id);
create index on labels (project_id, name);
create unique index on issues (project_id, number);
create index on issues (tenant_id, created_at, id);
create index on issues (project_id, status, updated_at);
create index on issues (assignee_id) where deleted_at is null;
create index on issues (author_id);
create index on issues (milestone_id);
create index on issues (parent_id);
create index on issues (updated_at);
create index on issues using gin (tags);
create index on issues using gin (custom jsonb_path_ops);
create index on issues using gin (search);
create index on issue_labels (label_id);
create index on comments (issue_id, created_at);
create index on comments (author_id);
create index on comments (created_at);
create index on categories (parent_id);
create unique index on products (sku);
create index on products (category_id, price);
create index on products using gin (attributes);
create index on products using gin (name gin_trgm_ops);
create unique index on customers (email);
create index on orders (customer_id, placed_at);
create index on orders (placed_at);
create index on orders (status, placed_at);
create index on order_items (order_id);
create index on order_items (product_id);
create index on payments (order_id);
create index on payments (created_at);
create index on documents (project_id);
create index on jobs (queue, priority, run_at) where state = 'ready';
create index on events (at);
create index on events (device, at);
create index on events (tenant_id, at);
do $$ begin for i in 1..4 loop
    execute format('create index on contacts (tenant_id, t%1$s); create index on contacts (n%1$s); create index on contacts (d%1$s)', i);
end loop; end $$;
alter table issues add foreign key (project_id) references projects, add foreign key (author_id) references users, add foreign key (assignee_id) references users,
    add foreign key (milestone_id) references milestones on delete set null;
alter table issue_labels add foreign key (issue_id) references issues on delete cascade, add foreign key (label_id) references labels on delete cascade;
alter table comments add foreign key (issue_id) references issues on delete cascade, add foreign key (author_id) references users;
alter table orders add foreign key (customer_id) references customers on delete cascade;
alter table order_items add foreign key (order_id) references orders on delete cascade, add foreign key (product_id) references products;
alter table payments add foreign key (order_id) references orders on delete cascade;
create view live_issues as select * from issues where deleted_at is null;
create view issue_cards as select i.id, i.tenant_id, i.project_id, i.title, i.status, i.created_at, i.updated_at, p.name as project, a.name as author, s.name as assignee, m.title as milestone
    from live_issues i join projects p on p.id = i.project_id left join users a on a.id = i.author_id left join users s on s.id = i.assignee_id left join milestones m on m.id = i.milestone_id;
create view comment_counts as select issue_id, count(*) as comments, max(created_at) as last_comment_at from comments group by issue_id;
create view issue_overview as select c.*, coalesce(n.comments, 0) as comments from issue_cards c left join comment_counts n on n.issue_id = c.id;
create view order_lines as select o.id as order_id, o.customer_id, o.status, o.placed_at, l.quantity, l.price, p.name as product, c.name as category
    from orders o join order_items l on l.order_id = o.id left join products p on p.id = l.product_id left join categories c on c.id = p.category_id;
create view activity as select 'issue' as kind, id, author_id, created_at, updated_at as at from issues union all select 'comment', id, author_id, created_at, created_at from comments;
create role member;
grant select on all tables in schema public to member;
create function current_member() returns bigint language sql stable as $$ select current_setting('app.user_id')::bigint $$;
alter table issues enable row level security;
create policy of_members on issues to member using (project_id in (select project_id from members where user_id = current_member()));
alter table comments enable row level security;
create policy of_readers on comments to member using (exists (select from issues i where i.id = issue_id));
alter table users enable row level security;
create policy of_tenant on users to member using (tenant_id = current_setting('app.tenant_id')::int);
