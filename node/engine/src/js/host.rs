//! Host functions, which act on the running call's transaction. They exchange strings and numbers,
//! except that small values are passed decoded. None of them calls back into JavaScript.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use rquickjs::{Ctx, Error, Exception, Function, Object, object::Property};

use super::{
    callee,
    calls::{MISSING_ERROR, RESTRICT_ERROR, TOO_LARGE_ERROR, UNIQUE_ERROR},
    meter::Meter,
    row::{Row, decoder},
};
use crate::{
    error::CallError,
    txn::{
        cursor::{BAD_CURSOR, RangeRequest},
        search,
        transaction::{DbError, Transaction},
    },
};

/// The state of the running call.
pub(super) struct Running {
    pub transaction: Transaction,
    /// An error that fails the call even if the handler catches the exception.
    pub failure: Option<CallError>,
    /// Whether an invalid paging cursor threw. If the handler does not catch that, the caller sees
    /// it.
    pub bad_cursor: bool,
}

/// Shares the running call with the host functions. It is empty while a bundle loads.
pub(super) type Slot = Rc<RefCell<Option<Box<Running>>>>;

pub(super) type DbResult<T> = Result<T, DbError>;

/// Runs `act` on the transaction, unless the call has failed. It does not touch the JavaScript heap.
pub(super) fn attempt<T>(
    slot: &Slot,
    act: impl FnOnce(&mut Transaction) -> DbResult<T>,
) -> DbResult<T> {
    let mut slot = slot.borrow_mut();
    let Some(running) = slot.as_mut() else {
        let why = "the database is only available while a function is running";
        return Err(DbError::Wrong(why.to_owned()));
    };
    if let Some(failure) = &running.failure {
        return Err(DbError::Stop(Box::new(failure.clone())));
    }
    act(&mut running.transaction).inspect_err(|error| match error {
        DbError::BadCursor => running.bad_cursor = true,
        DbError::Stop(failure) => running.failure = Some((**failure).clone()),
        _ => {}
    })
}

/// Runs `act` on the transaction and converts its errors to JavaScript exceptions.
pub(super) fn with<T>(
    ctx: &Ctx<'_>,
    slot: &Slot,
    act: impl FnOnce(&mut Transaction) -> DbResult<T>,
) -> Result<T, Error> {
    attempt(slot, act).map_err(|error| match error {
        DbError::Wrong(why) => Exception::throw_type(ctx, &why),
        DbError::Duplicate(why) => named_error(ctx, UNIQUE_ERROR, &why).unwrap_or_else(|e| e),
        DbError::Referenced(why) => named_error(ctx, RESTRICT_ERROR, &why).unwrap_or_else(|e| e),
        DbError::Missing(why) => named_error(ctx, MISSING_ERROR, &why).unwrap_or_else(|e| e),
        DbError::TooLarge(why) => named_error(ctx, TOO_LARGE_ERROR, &why).unwrap_or_else(|e| e),
        DbError::BadCursor => Exception::throw_range(ctx, BAD_CURSOR),
        DbError::Stop(failure) => Exception::throw_internal(ctx, &failure.to_string()),
    })
}

/// Throws an error with this name.
fn named_error(ctx: &Ctx<'_>, name: &str, message: &str) -> Result<Error, Error> {
    let error = Exception::from_message(ctx.clone(), message)?;
    error.prop("name", Property::from(name).writable().configurable())?;
    Ok(error.throw())
}

/// Converts a limit from JavaScript, where -1 means unlimited.
fn limit(number: f64) -> Option<u64> {
    (number >= 0.0).then_some(number as u64)
}

/// Adds a function that acts on the transaction.
macro_rules! acts {
    ($object:expr, $ctx:expr, $slot:expr, $name:literal, |$db:ident $(, $arg:ident: $ty:ty)*| $act:expr) => {{
        let slot = Rc::clone($slot);
        let function = Function::new($ctx.clone(), move |ctx: Ctx<'_> $(, $arg: $ty)*| {
            with(&ctx, &slot, |$db| $act)
        })?;
        $object.set($name, function)?;
    }};
}

/// Creates the object with the host functions for data access.
pub(super) fn functions<'js>(
    ctx: &Ctx<'js>,
    slot: &Slot,
    meter: &Rc<Meter>,
) -> Result<Object<'js>, Error> {
    let host = Object::new(ctx.clone())?;
    rows(ctx, slot, &host)?;
    ranges(ctx, slot, &host)?;
    pages(ctx, slot, &host)?;
    host.set("decode", decoder(ctx, meter)?)?;
    acts!(
        host,
        ctx,
        slot,
        "job",
        |db, name: String, method: String, value: String, options: String| {
            db.job(&name, &method, &value, &options)
        }
    );
    acts!(host, ctx, slot, "caller", |db| db.read_caller_kind());
    acts!(host, ctx, slot, "callerId", |db| {
        Ok(db.read_claims()?.id().map(str::to_owned))
    });
    acts!(host, ctx, slot, "claims", |db| {
        Ok(Row(db.read_claims()?.to_string()))
    });
    acts!(host, ctx, slot, "partition", |db| db.read_partition());
    let is_guest = |claims: String| flower_api::access::is_guest(&claims);
    host.set("isGuest", Function::new(ctx.clone(), is_guest)?)?;
    acts!(host, ctx, slot, "deny", |db, name: String| db.deny(&name));
    acts!(
        host,
        ctx,
        slot,
        "admitFile",
        |db, table: String, row: String| { db.admit_file(&table, &row) }
    );
    // Cached, because thousands of cells can fail at the same call site. It needs no transaction,
    // since an action has none.
    let (messages, meter) = (RefCell::new(BTreeMap::new()), Rc::clone(meter));
    let not_a_function = move |stack: String| {
        let site = callee::Site::of(&stack);
        let message = || callee::message(meter.source.text(), site);
        let mut messages = messages.borrow_mut();
        messages.entry(site).or_insert_with(message).clone()
    };
    host.set("notAFunction", Function::new(ctx.clone(), not_a_function)?)?;
    Ok(host)
}

fn rows<'js>(ctx: &Ctx<'js>, slot: &Slot, host: &Object<'js>) -> Result<(), Error> {
    acts!(host, ctx, slot, "get", |db, table: String, id: String| {
        Ok(Row(db.get(&table, &id)?.unwrap_or_default()))
    });
    acts!(
        host,
        ctx,
        slot,
        "insert",
        |db, table: String, row: String| { db.insert(&table, &row) }
    );
    acts!(
        host,
        ctx,
        slot,
        "patch",
        |db, table: String, id: String, row: String, gone: String| {
            let gone: Vec<String> = serde_json::from_str(&gone)
                .map_err(|e| DbError::Wrong(format!("{table}.patch: {e}")))?;
            db.patch(&table, &id, &row, &gone)
        }
    );
    acts!(
        host,
        ctx,
        slot,
        "replace",
        |db, table: String, id: String, row: String| { db.replace(&table, &id, &row) }
    );
    acts!(
        host,
        ctx,
        slot,
        "delete",
        |db, table: String, id: String| { db.delete(&table, &id) }
    );
    Ok(())
}

fn wanted<'a>(
    table: &'a str,
    index: &'a str,
    range: &'a str,
    descending: bool,
    most: f64,
) -> RangeRequest<'a> {
    RangeRequest {
        table,
        index,
        range,
        descending,
        limit: limit(most),
    }
}

fn ranges<'js>(ctx: &Ctx<'js>, slot: &Slot, host: &Object<'js>) -> Result<(), Error> {
    acts!(
        host,
        ctx,
        slot,
        "open",
        |db, table: String, index: String, range: String, desc: bool, most: f64| {
            Ok(db.open(&wanted(&table, &index, &range, desc, most))? as f64)
        }
    );
    acts!(
        host,
        ctx,
        slot,
        "first",
        |db, table: String, index: String, range: String, desc: bool, most: f64| {
            db.first(&wanted(&table, &index, &range, desc, most))
                .map(Row)
        }
    );
    acts!(host, ctx, slot, "next", |db, cursor: f64, most: f64| {
        let rows = db.next_rows(cursor as usize, limit(most).unwrap_or(0))?;
        Ok(rows.into_iter().map(Row).collect::<Vec<_>>())
    });
    acts!(host, ctx, slot, "close", |db, cursor: f64| {
        db.close(cursor as usize)
    });
    acts!(
        host,
        ctx,
        slot,
        "count",
        |db, table: String, index: String, range: String, most: f64| {
            Ok(db.count(&wanted(&table, &index, &range, false, most))? as f64)
        }
    );
    acts!(
        host,
        ctx,
        slot,
        "sum",
        |db, table: String, index: String, range: String, desc: bool, most: f64, field: String| {
            db.sum(&wanted(&table, &index, &range, desc, most), &field)
        }
    );
    acts!(
        host,
        ctx,
        slot,
        "totals",
        |db, table: String, index: String, range: String| {
            db.list_totals(&wanted(&table, &index, &range, false, -1.0))
        }
    );
    Ok(())
}

fn pages<'js>(ctx: &Ctx<'js>, slot: &Slot, host: &Object<'js>) -> Result<(), Error> {
    acts!(
        host,
        ctx,
        slot,
        "between",
        |db,
         table: String,
         index: String,
         range: String,
         desc: bool,
         after: String,
         end: String| {
            db.between(&wanted(&table, &index, &range, desc, -1.0), &after, &end)
        }
    );
    acts!(
        host,
        ctx,
        slot,
        "search",
        |db, table: String, index: String, texts: Vec<String>, size: f64, any: bool| {
            let [text, conditions, cursor, end] =
                &<[String; 4]>::try_from(texts).unwrap_or_default();
            let (table, index, size) = (&table, &index, limit(size).unwrap_or(0));
            db.search(&search::SearchRequest {
                table,
                index,
                text,
                conditions,
                cursor,
                end,
                size,
                any,
            })
        }
    );
    acts!(
        host,
        ctx,
        slot,
        "page",
        |db, table: String, index: String, range: String, desc: bool, after: String, size: f64| {
            let wanted = wanted(&table, &index, &range, desc, -1.0);
            db.page(&wanted, &after, limit(size).unwrap_or(0))
        }
    );
    acts!(
        host,
        ctx,
        slot,
        "pageToFilter",
        |db, table: String, index: String, range: String, desc: bool, after: String, size: f64| {
            let wanted = wanted(&table, &index, &range, desc, -1.0);
            db.page_to_filter(&wanted, &after, limit(size).unwrap_or(0))
        }
    );
    Ok(())
}

/// `charge(operations)`: throws once the call has used up its gas or its time.
pub(super) fn charge<'js>(ctx: &Ctx<'js>, meter: &Rc<Meter>) -> Result<Function<'js>, Error> {
    let meter = Rc::clone(meter);
    Function::new(ctx.clone(), move |ctx: Ctx<'_>, operations: f64| {
        if meter.spend(operations.clamp(0.0, 1e15) as u64) {
            return Err(Exception::throw_internal(&ctx, "interrupted"));
        }
        Ok(())
    })
}

/// `ambient(time)`: records that the call read the clock or a random number, and when its result may
/// change. That is never if the time is infinite.
pub(super) fn ambient<'js>(ctx: &Ctx<'js>, slot: &Slot) -> Result<Function<'js>, Error> {
    let slot = Rc::clone(slot);
    Function::new(ctx.clone(), move |changes_at: f64| {
        if let Some(running) = slot.borrow_mut().as_mut() {
            let changes_at_ms = changes_at.is_finite().then(|| changes_at.ceil() as u64);
            running.transaction.reads.clock(changes_at_ms);
        }
    })
}
