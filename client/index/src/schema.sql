-- Raise SCHEMA_VERSION in store.rs with every change here, or in what is counted.

-- The newest trusted checkpoint. Everything else in the file comes from entries before it.
CREATE TABLE head (only INTEGER PRIMARY KEY CHECK (only = 1), origin TEXT NOT NULL, size INTEGER NOT NULL, root BLOB NOT NULL);
CREATE TABLE feeds (feed TEXT PRIMARY KEY, next_index INTEGER NOT NULL) WITHOUT ROWID;
-- Where a feed left an ended log because nobody served it.
CREATE TABLE gaps (feed TEXT, from_index INTEGER, PRIMARY KEY (feed, from_index)) WITHOUT ROWID;

CREATE TABLE scopes (id INTEGER PRIMARY KEY, tenant TEXT NOT NULL, kind INTEGER NOT NULL, names INTEGER NOT NULL, UNIQUE (tenant, kind));
CREATE TABLE names (
  id INTEGER PRIMARY KEY, scope INTEGER NOT NULL, value TEXT NOT NULL, entries INTEGER NOT NULL, last_index INTEGER NOT NULL,
  last_ns INTEGER NOT NULL, UNIQUE (scope, value)
);
CREATE VIRTUAL TABLE name_text USING fts5(value, content = '', columnsize = 0, tokenize = 'trigram');

-- Below, `tenant` is the id of the tenant's scope of sessions, and a name is its id. `verdicts` and `vantages` have a bit for each value.
CREATE TABLE sessions (
  tenant INTEGER, first_index INTEGER, name INTEGER NOT NULL UNIQUE, agent INTEGER, person INTEGER, parent INTEGER, purpose INTEGER,
  first_ns INTEGER NOT NULL, last_ns INTEGER NOT NULL, entries INTEGER NOT NULL, actions INTEGER NOT NULL, denied INTEGER NOT NULL,
  held INTEGER NOT NULL, outcome INTEGER, is_sealed INTEGER NOT NULL, verdicts INTEGER NOT NULL, vantages INTEGER NOT NULL,
  PRIMARY KEY (tenant, first_index)
) WITHOUT ROWID;CREATE INDEX sessions_by_time ON sessions (tenant, first_ns);

-- The sessions, by their first index, that have an entry with a tool, a resource or a rule.
CREATE TABLE session_keys (name INTEGER, session INTEGER, PRIMARY KEY (name, session)) WITHOUT ROWID;
CREATE TABLE sub_agents (parent INTEGER, child INTEGER, PRIMARY KEY (parent, child)) WITHOUT ROWID;
-- Allowed calls that have no outcome yet, by the name of their session.
CREATE TABLE open_calls (session INTEGER, call INTEGER, PRIMARY KEY (session, call)) WITHOUT ROWID;

-- `resources` lists the names of the first report, each after a space. `parts` is the call as the fold has it, without its
-- session. `verdicts` has a bit for that of each report.
CREATE TABLE calls (
  entry_index INTEGER PRIMARY KEY, tenant INTEGER NOT NULL, ns INTEGER NOT NULL, committed_ns INTEGER NOT NULL, session INTEGER,
  person INTEGER, issuer INTEGER, agent INTEGER, tool INTEGER, outline INTEGER, rule_set INTEGER, resources TEXT NOT NULL,
  verdicts INTEGER NOT NULL, outcome INTEGER NOT NULL, parts BLOB NOT NULL
);
CREATE INDEX calls_by_time ON calls (tenant, ns);
CREATE INDEX stopped_calls ON calls (tenant, ns) WHERE verdicts & 14 != 0;
CREATE INDEX unsuccessful_calls ON calls (tenant, ns) WHERE outcome != 1;
-- The calls that have a name.
CREATE TABLE call_keys (name INTEGER, ns INTEGER, entry_index INTEGER, PRIMARY KEY (name, ns, entry_index)) WITHOUT ROWID;
-- What leads a later entry to a call: the id of each report, the call id of each that asked, the action of each request, and the entry of each later report.
-- `session` is the tenant if there is none.
CREATE TABLE call_links (session INTEGER, link BLOB, call INTEGER, PRIMARY KEY (session, link, call)) WITHOUT ROWID;
-- The outcomes whose reports have not come yet.
CREATE TABLE early_outcomes (
  session INTEGER, event_id BLOB, entry_index INTEGER, part BLOB NOT NULL, PRIMARY KEY (session, event_id, entry_index)
) WITHOUT ROWID;

-- For the tenant, each agent and each rule. `start` is in hours since the Unix epoch.
CREATE TABLE totals (
  scope INTEGER, hours INTEGER, start INTEGER, name INTEGER, actions INTEGER NOT NULL, denied INTEGER NOT NULL, held INTEGER NOT NULL,
  findings INTEGER NOT NULL, incidents INTEGER NOT NULL, severity INTEGER NOT NULL, last_index INTEGER NOT NULL, last_ns INTEGER NOT NULL,
  PRIMARY KEY (scope, hours, start, name)
) WITHOUT ROWID;

CREATE TABLE requests (
  tenant INTEGER, intent_index INTEGER, committed_ns INTEGER NOT NULL, session INTEGER, agent INTEGER, person INTEGER, tool INTEGER,
  PRIMARY KEY (tenant, intent_index)
) WITHOUT ROWID;
-- The last answer to each request.
CREATE TABLE answers (
  tenant INTEGER, entry_index INTEGER, intent_index INTEGER NOT NULL, committed_ns INTEGER NOT NULL, answer INTEGER NOT NULL,
  operator INTEGER, PRIMARY KEY (tenant, entry_index), UNIQUE (tenant, intent_index)
) WITHOUT ROWID;

-- The high and critical findings of each rule in each session, by the hour of their commit. `session` is 0 if there is none.
CREATE TABLE severe_findings (
  tenant INTEGER, hour INTEGER, rule INTEGER, session INTEGER, findings INTEGER NOT NULL, severity INTEGER NOT NULL,
  last_index INTEGER NOT NULL, last_ns INTEGER NOT NULL, PRIMARY KEY (tenant, hour, rule, session)
) WITHOUT ROWID;
