//! Reads what the commands of Redis and MongoDB do. As with SQL, only those that it lists are harmless.

use crate::{sql::SqlEffect, verbs::has};

const REDIS_READS: &str = "dbsize exists get hexists hget hgetall hkeys hlen hmget hscan info keys lindex llen \
                           lrange mget ping pttl scan scard select sismember smembers sscan strlen time ttl type \
                           xinfo xlen xpending xrange xrevrange zcard zcount zrange zrangebyscore zrevrange zscore";

/// These change the keys that they name.
const REDIS_WRITES: &str =
    "decr del expire hdel hset incr lpush mset rpush sadd set setex srem unlink xadd zadd zrem";

const MONGO_READS: &str = "aggregate count countdocuments distinct estimateddocumentcount explain find findone \
                           foreach getcollection getcollectionnames getindexes getsiblingdb limit log map \
                           pretty serverstatus skip sort stats status stringify toarray version";
const MONGO_WRITES: &str =
    "createcollection createindex deleteone insertmany insertone replaceone updateone";

/// Reads one command on each line.
pub(crate) fn redis(text: &str) -> SqlEffect {
    let effect = |line: &str| {
        let line = line.to_lowercase();
        let mut words = line.split_whitespace();
        match words.clone().next() {
            _ if words.any(|word| has("flushall flushdb", word)) => SqlEffect::Loss,
            None => SqlEffect::Read,
            Some(verb) if has(REDIS_READS, verb) => SqlEffect::Read,
            Some(verb) if has(REDIS_WRITES, verb) && !line.contains('$') => SqlEffect::Write,
            Some(_) => SqlEffect::Unlisted,
        }
    };
    text.lines().map(effect).max().unwrap_or(SqlEffect::Read)
}

/// Reads the methods that a script calls.
pub(crate) fn mongo(text: &str) -> SqlEffect {
    let code = text.split_whitespace().collect::<String>().to_lowercase();
    let effect = |member: &str| {
        let (method, arguments) = member
            .split_once('(')
            .filter(|(name, _)| name.chars().all(char::is_alphanumeric))?;
        let is_unfiltered = arguments.starts_with(')') || arguments.starts_with("{}");

        Some(match method {
            "drop" => SqlEffect::Loss,
            "deletemany" | "remove" if is_unfiltered => SqlEffect::Loss,
            _ if has(MONGO_READS, method) => SqlEffect::Read,
            _ if has(MONGO_WRITES, method) => SqlEffect::Write,
            _ => SqlEffect::Unlisted,
        })
    };

    let is_indirect = ["$out", "$merge", "](", "eval(", "load("]
        .iter()
        .any(|sign| code.contains(sign));
    let least = if code.contains("dropdatabase") {
        SqlEffect::Loss
    } else if is_indirect || code.starts_with('$') {
        SqlEffect::Unlisted
    } else {
        SqlEffect::Read
    };
    code.split('.')
        .skip(1)
        .filter_map(effect)
        .fold(least, Ord::max)
}
