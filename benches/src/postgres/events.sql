-- What a team would build in place of a ledger: a table of events, with an index for each way to find them.
create table events (
  id bigint generated always as identity (cache 100) primary key,
  at timestamptz not null default now(),
  session text not null,
  person text not null,
  agent text not null,
  resource text,
  call bytea not null,
  event bytea not null,
  verdict text,
  content text,
  chain bytea
);
create index on events (session, id);
create index on events (person, id);
create index on events (agent, id);
create index on events (resource, id) where resource is not null;
create index on events (at);
create index on events (call);

create table contained (target text primary key);

create table chain_head (hash bytea not null);
insert into chain_head values ('');

-- The lock on the head orders the writers until they commit.
create function append_chained(sessions text[], persons text[], agents text[], resources text[], calls bytea[], bodies bytea[])
returns void language plpgsql as $$
declare
  head bytea;
  links bytea[] := '{}';
  body bytea;
begin
  select hash into head from chain_head for update;
  foreach body in array bodies loop
    head := sha256(head || body);
    links := array_append(links, head);
  end loop;

  insert into events (session, person, agent, resource, call, event, chain)
    select * from unnest(sessions, persons, agents, resources, calls, bodies, links);
  update chain_head set hash = head;
end $$;
