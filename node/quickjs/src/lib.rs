//! The QuickJS that rquickjs calls. `build.rs` compiles it with the files in `patches`, and links it
//! in place of the copy in rquickjs-sys. This file declares the functions that the patches add.

use std::ffi::{c_char, c_int, c_void};

use rquickjs_sys::{JSAtom, JSContext, JSRuntime};

/// The position of an async function that is about to be called.
pub const ASYNC_FUNCTION: c_int = 0;
/// The position of a call of an async function whose result is a condition.
pub const TESTED_CALL: c_int = 1;
/// The position of a condition that is a promise without a handler.
pub const TESTED_PROMISE: c_int = 2;

/// Gets one of those positions. Returns -1 after throwing, 1 to note a tested promise, and otherwise 0.
pub type AsyncCallHandler = unsafe extern "C" fn(
    context: *mut JSContext,
    opaque: *mut c_void,
    file: JSAtom,
    line: c_int,
    column: c_int,
    site: c_int,
) -> c_int;

unsafe extern "C" {
    /// Makes the existing values immortal, and keeps later ones on other pages. Call it once, while
    /// no script runs. The runtime's allocator must then free all blocks after the runtime.
    pub fn JS_Seal(runtime: *mut JSRuntime);

    /// Sets the number of calls and loop iterations until the interrupt handler is next polled.
    /// Returns the number that was left.
    pub fn JS_ExchangePollCounter(context: *mut JSContext, counter: c_int) -> c_int;

    /// Adds `RegExp.$1` and its siblings. They show the last match that the file `script` asked for,
    /// directly or through the file `wrappers`. Returns a negative number after an exception.
    pub fn JS_AddIntrinsicLastMatch(
        context: *mut JSContext,
        script: *const c_char,
        wrappers: *const c_char,
    ) -> c_int;

    /// Sets the function that precedes each call of an async function.
    pub fn JS_SetAsyncCallHandler(
        runtime: *mut JSRuntime,
        handler: AsyncCallHandler,
        opaque: *mut c_void,
    );

    /// Whether a promise that the handler has noted still has no handler. Sets the last noted position.
    pub fn JS_FindTestedPromise(
        runtime: *mut JSRuntime,
        line: &mut c_int,
        column: &mut c_int,
    ) -> bool;

    /// Whether an async function or a `then` of a file is unfinished, and nothing waits for it.
    pub fn JS_HasUnawaitedWork(runtime: *mut JSRuntime, file: JSAtom) -> bool;
}

#[cfg(test)]
mod tests {
    use std::fs;

    #[test]
    fn the_patched_sources_are_those_of_the_bindings() {
        let lock = fs::read_to_string("../../Cargo.lock").unwrap();
        let version = env!("RQUICKJS_SYS_VERSION");
        assert!(
            lock.contains(&format!("name = \"rquickjs-sys\"\nversion = \"{version}\"")),
            "update VERSION in build.rs, and check which patches can go"
        );
    }

    #[test]
    fn each_patch_says_why_it_exists_and_when_it_can_go() {
        for entry in fs::read_dir("patches").unwrap() {
            let path = entry.unwrap().path();
            let text = fs::read_to_string(&path).unwrap();
            let (header, _) = text.split_once("\n--- a/").unwrap();
            let explains = header.starts_with("Why: ") && header.contains("\nRemove when ");
            assert!(explains, "{}", path.display());
        }
    }
}
