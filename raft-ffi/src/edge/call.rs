//! Entry and exit handling shared by all exported functions: argument validation, panic catching and output parameters.

use std::any::Any;
use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::ffi::{CStr, c_char};
use std::mem::MaybeUninit;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::time::Duration;
use std::{env, ptr, slice};

use raft_engine::ApplyBatch;

use crate::edge::handle::{self, Boxed};
use crate::edge::tsan::Scope;
use crate::error::{
    Failure, RAFT_ERR_ARGUMENT, RAFT_ERR_IN_CALLBACK, RAFT_ERR_INTERNAL, RAFT_ERR_STRUCT_SIZE, RAFT_OK,
    RAFT_OUTCOME_UNKNOWN, raft_error,
};

/// Maximum length of a string argument in bytes, large enough for a path.
const MAX_TEXT_BYTES: usize = 4096;

/// Maximum length of a reason in bytes. The limit must be the same in every language, because a rejection reason is
/// part of a command's result.
const MAX_REASON_BYTES: usize = ApplyBatch::MAX_REASON_BYTES;

/// Maximum size of a struct in any future version, in bytes.
const MAX_STRUCT_BYTES: usize = 4096;

/// The timeout used for "no limit". It is capped at a century so that computing a deadline does not overflow.
const FOREVER: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

thread_local! {
    /// Number of application callbacks on this thread's stack.
    static CALLBACKS: Cell<usize> = const { Cell::new(0) };
    /// Source location of this thread's last panic.
    static PANIC_LOCATION: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs the body of an exported function. Catches a panic, and turns a failure into a status and an error object.
///
/// # Safety
/// `error` must be NULL or writable.
pub(crate) unsafe fn entry(error: *mut *mut raft_error, body: impl FnOnce() -> Result<(), Failure>) -> i32 {
    // SAFETY: guaranteed by the caller.
    unsafe { entry_in(Scope::call(), error, body) }
}

/// Like [`entry`], for a function that a callback uses to read its input or store its output.
pub(crate) fn callback_helper(body: impl FnOnce() -> Result<(), Failure>) -> i32 {
    // SAFETY: there is no error object to write.
    unsafe { entry_in(Scope::unsynchronized(), ptr::null_mut(), body) }
}

/// # Safety
/// Same as for [`entry`].
unsafe fn entry_in(_scope: Scope, error: *mut *mut raft_error, body: impl FnOnce() -> Result<(), Failure>) -> i32 {
    // SAFETY: the caller guarantees that `error` is NULL or writable.
    unsafe { store(error, ptr::null_mut()) };
    let ended = panic::catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|payload| Err(caught(payload)));
    let Err(failure) = ended else { return RAFT_OK };
    let object = failure.into_error();
    let code = object.code;
    // SAFETY: as above.
    unsafe { store(error, own_if_wanted(error, object)) };
    code
}

/// Runs the body of an exported function that cannot fail. After a panic it returns `neutral`.
pub(crate) fn infallible_entry<T>(neutral: T, body: impl FnOnce() -> T) -> T {
    let _scope = Scope::call();
    accessor(neutral, body)
}

/// Like [`infallible_entry`], for a function that neither wakes another thread nor waits for one.
pub(crate) fn accessor<T>(neutral: T, body: impl FnOnce() -> T) -> T {
    let _scope = Scope::unsynchronized();
    panic::catch_unwind(AssertUnwindSafe(body)).unwrap_or(neutral)
}

fn caught(payload: Box<dyn Any + Send>) -> Failure {
    let text = match (payload.downcast_ref::<&str>(), payload.downcast_ref::<String>()) {
        (Some(text), _) => (*text).to_owned(),
        (_, Some(text)) => text.clone(),
        _ => "a panic without a message".to_owned(),
    };
    // Dropping the payload could panic, too.
    std::mem::forget(payload);
    let place =
        PANIC_LOCATION.try_with(RefCell::take).ok().flatten().unwrap_or_else(|| "an unknown location".to_owned());

    // The panic may have occurred after a request was submitted.
    Failure::new(RAFT_ERR_INTERNAL, format!("internal error in libraft: {text}, at {place}; please report this bug"))
        .with_outcome(RAFT_OUTCOME_UNKNOWN)
}

/// Keeps panic messages off the application's standard error unless RUST_BACKTRACE is enabled. Other Rust code in the
/// process is not affected, because this library has a private copy of the standard library.
pub(crate) fn silence_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let _scope = Scope::unsynchronized();
        let wants_backtrace = env::var_os("RUST_BACKTRACE").is_some_and(|value| value != "0");
        let default = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            // The application may close its server after this thread's thread-locals have been destroyed. A panic here
            // would abort the process.
            let _ = PANIC_LOCATION.try_with(|place| place.replace(panic.location().map(ToString::to_string)));
            if wants_backtrace {
                default(panic);
            }
        }));
    });
}

/// Guard that marks the current thread as running an application callback.
pub(crate) struct InCallback {
    _scope: Scope,
}

impl InCallback {
    /// Enters a callback.
    pub(crate) fn enter() -> Self {
        Self::enter_in(Scope::callback())
    }

    /// Enters a callback that has other ordering guarantees than most.
    pub(crate) fn enter_in(scope: Scope) -> Self {
        CALLBACKS.set(CALLBACKS.get() + 1);
        Self { _scope: scope }
    }
}

impl Drop for InCallback {
    fn drop(&mut self) {
        CALLBACKS.set(CALLBACKS.get() - 1);
    }
}

/// Rejects a blocking call made from a callback, because it would deadlock waiting for that callback.
pub(crate) fn refuse_in_callback(call: &str) -> Result<(), Failure> {
    if CALLBACKS.get() == 0 {
        return Ok(());
    }
    Err(Failure::new(RAFT_ERR_IN_CALLBACK, format!("{call} blocks and must not be used in a callback")))
}

/// Creates a `RAFT_ERR_ARGUMENT` failure.
pub(crate) fn argument(message: impl Into<String>) -> Failure {
    Failure::new(RAFT_ERR_ARGUMENT, message)
}

/// Stores `value` in `out`, unless `out` is NULL.
///
/// # Safety
/// `out` must be NULL or writable.
pub(crate) unsafe fn store<T>(out: *mut T, value: T) {
    if !out.is_null() {
        // SAFETY: the caller guarantees that `out` is NULL or writable.
        unsafe { ptr::write(out, value) };
    }
}

/// Stores the result of `make` in `out`, unless `out` is NULL. On failure, `out` holds `neutral`.
///
/// # Safety
/// Same as for [`store`].
pub(crate) unsafe fn store_result<T>(
    out: *mut T,
    neutral: T,
    make: impl FnOnce() -> Result<T, Failure>,
) -> Result<(), Failure> {
    // SAFETY: the caller guarantees that `out` is NULL or writable.
    unsafe { store(out, neutral) };
    // SAFETY: as above.
    make().map(|value| unsafe { store(out, value) })
}

/// Stores the pointer returned by `make` in a required output parameter. Fails if `out` is NULL, and stores NULL if
/// `make` fails.
///
/// # Safety
/// Same as for [`store`].
pub(crate) unsafe fn store_required<T>(
    out: *mut *mut T,
    make: impl FnOnce() -> Result<*mut T, Failure>,
) -> Result<(), Failure> {
    if out.is_null() {
        return Err(argument("`out` is NULL; pass a pointer that receives the result"));
    }
    // SAFETY: the caller guarantees that `out` is NULL or writable.
    unsafe { store_result(out, ptr::null_mut(), make) }
}

/// Like [`store_required`], but for an optional output parameter. The object is dropped if `out` is NULL.
///
/// # Safety
/// Same as for [`store`].
pub(crate) unsafe fn store_optional<T: Boxed>(
    out: *mut *mut T,
    make: impl FnOnce() -> Result<T, Failure>,
) -> Result<(), Failure> {
    // SAFETY: the caller guarantees that `out` is NULL or writable.
    unsafe { store_result(out, ptr::null_mut(), || Ok(own_if_wanted(out, make()?))) }
}

fn own_if_wanted<T: Boxed>(out: *mut *mut T, object: T) -> *mut T {
    if out.is_null() { ptr::null_mut() } else { handle::own(object) }
}

/// Borrows a string argument without its terminating NUL. It must be 1 to [`MAX_TEXT_BYTES`] bytes long.
///
/// # Safety
/// `text` must be NULL or NUL-terminated, and remain valid for `'a`.
pub(crate) unsafe fn raw_text<'a>(text: *const c_char, name: &str) -> Result<&'a [u8], Failure> {
    if text.is_null() {
        return Err(argument(format!("`{name}` is NULL")));
    }
    // SAFETY: guaranteed by the caller.
    let bytes = unsafe { CStr::from_ptr(text) }.to_bytes();
    match bytes.len() {
        0 => Err(argument(format!("`{name}` is empty"))),
        1..=MAX_TEXT_BYTES => Ok(bytes),
        length => Err(argument(format!("`{name}` is {length} bytes long; the maximum is {MAX_TEXT_BYTES}"))),
    }
}

/// Borrows a UTF-8 string argument.
///
/// # Safety
/// Same as for [`raw_text`].
pub(crate) unsafe fn text<'a>(text: *const c_char, name: &str) -> Result<&'a str, Failure> {
    // SAFETY: guaranteed by the caller.
    let bytes = unsafe { raw_text(text, name) }?;
    std::str::from_utf8(bytes).map_err(|_| argument(format!("`{name}` is not UTF-8")))
}

/// Reads the application's reason for a rejection or failure, or returns `None` for NULL. Any string is accepted,
/// because an error here would mask the problem that the application is reporting.
///
/// # Safety
/// `text` must be NULL or NUL-terminated, and remain valid for `'a`.
pub(crate) unsafe fn given_reason<'a>(text: *const c_char) -> Option<Cow<'a, str>> {
    if text.is_null() {
        return None;
    }
    // SAFETY: guaranteed by the caller.
    Some(reason_of(unsafe { CStr::from_ptr(text) }.to_bytes()))
}

/// Reads the application's reason for a failure, or returns `None` for NULL. The result is never empty because it may
/// be used as an entire error message.
///
/// # Safety
/// Same as for [`given_reason`].
pub(crate) unsafe fn given_failure(text: *const c_char) -> Option<String> {
    // SAFETY: guaranteed by the caller.
    let reason = unsafe { given_reason(text) }?;
    Some(if reason.is_empty() { "no reason was given".into() } else { reason.into_owned() })
}

/// Converts bytes to a reason, replacing invalid UTF-8 and truncating to [`MAX_REASON_BYTES`].
pub(crate) fn reason_of(bytes: &[u8]) -> Cow<'_, str> {
    let text = String::from_utf8_lossy(bytes);
    match raft_engine::service::truncated(&text, MAX_REASON_BYTES).len() {
        end if end < text.len() => text[..end].to_owned().into(),
        _ => text,
    }
}

/// Borrows an array argument. `data` may be NULL if `length` is 0.
///
/// # Safety
/// `data` must be NULL or point to `length` elements that remain readable for `'a`.
pub(crate) unsafe fn array<'a, T>(data: *const T, length: usize, name: &str) -> Result<&'a [T], Failure> {
    if length == 0 {
        return Ok(&[]);
    }

    if data.is_null() {
        return Err(argument(format!("`{name}` is NULL, but its length is {length}")));
    }
    if !data.is_aligned() {
        return Err(argument(format!("`{name}` is not aligned")));
    }
    let is_possible = length.checked_mul(size_of::<T>()).is_some_and(|bytes| bytes <= isize::MAX as usize);
    if !is_possible {
        return Err(argument(format!("the length of `{name}` is too large: {length}")));
    }

    // SAFETY: the pointer is non-null and aligned, and the size fits in `isize`. The caller guarantees the rest.
    Ok(unsafe { slice::from_raw_parts(data, length) })
}

/// An extensible struct, to which later versions may append fields. It starts with a `size` field unless it is passed
/// in arrays, which have a stride.
///
/// # Safety
/// `Self` must be plain data with no padding and 8-byte alignment, and the all-zero bit pattern must be valid.
pub(crate) unsafe trait Growing: Copy {
    /// Its name in C.
    const NAME: &str;
    /// Its size in the first version of the header.
    const FIRST_BYTES: usize;
}

/// Copies a struct that begins with its size.
///
/// # Safety
/// `from` must be NULL or readable for as many bytes as its `size` field specifies.
pub(crate) unsafe fn sized<T: Growing>(from: *const T) -> Result<T, Failure> {
    // SAFETY: guaranteed by the caller.
    unsafe { copy_known(from, struct_size(from)?) }
}

/// Copies a struct from any version of the header. Fields missing from an older, smaller struct are zeroed. A newer,
/// larger struct is rejected if it sets a field that this library would ignore.
///
/// # Safety
/// `from` must be readable for `size` bytes.
pub(crate) unsafe fn copy_known<T: Growing>(from: *const T, size: usize) -> Result<T, Failure> {
    let known = size.min(size_of::<T>());
    // SAFETY: `size` bytes are readable.
    let rest = unsafe { slice::from_raw_parts(from.cast::<u8>().add(known), size - known) };
    if rest.iter().any(|byte| *byte != 0) {
        let message = format!("{} uses fields that this version of the library does not support", T::NAME);
        return Err(Failure::new(RAFT_ERR_STRUCT_SIZE, message));
    }

    let mut copy = MaybeUninit::<T>::zeroed();
    // SAFETY: both pointers are valid for `known` bytes, and zero is a valid value for the remaining fields.
    unsafe {
        ptr::copy_nonoverlapping(from.cast::<u8>(), copy.as_mut_ptr().cast::<u8>(), known);
        Ok(copy.assume_init())
    }
}

/// Fills in as much of the caller's struct as fits, and sets its `size` field to the number of bytes written.
///
/// # Safety
/// `into` must be NULL or writable for as many bytes as its `size` field specifies.
pub(crate) unsafe fn fill<T: Growing>(into: *mut T, from: T) -> Result<(), Failure> {
    // SAFETY: guaranteed by the caller.
    let known = unsafe { struct_size(into) }?.min(size_of::<T>());
    // SAFETY: both pointers are valid for `known` bytes, and `T` starts with its size.
    unsafe {
        ptr::copy_nonoverlapping((&raw const from).cast::<u8>(), into.cast::<u8>(), known);
        ptr::write(into.cast::<usize>(), known);
    }
    Ok(())
}

/// Reads and validates the `size` field of a struct.
///
/// # Safety
/// `from` must be NULL or start with a readable `size` field.
pub(crate) unsafe fn struct_size<T: Growing>(from: *const T) -> Result<usize, Failure> {
    let name = T::NAME;
    if from.is_null() || !from.is_aligned() {
        return Err(argument(format!("{name} is NULL or not aligned")));
    }
    // SAFETY: guaranteed by the caller.
    check_size::<T>(unsafe { ptr::read(from.cast::<usize>()) }, "`size`")
}

/// Checks that a size or stride is plausible for some version of the header.
pub(crate) fn check_size<T: Growing>(size: usize, what: &str) -> Result<usize, Failure> {
    const { assert!(T::FIRST_BYTES <= size_of::<T>()) };
    if (T::FIRST_BYTES..=MAX_STRUCT_BYTES).contains(&size) && size.is_multiple_of(8) {
        return Ok(size);
    }
    let message = format!("{what} is {size}; set it to sizeof({}), which is {}", T::NAME, size_of::<T>());
    Err(Failure::new(RAFT_ERR_STRUCT_SIZE, message))
}

/// Converts a `timeout_ms` argument.
pub(crate) fn timeout(timeout_ms: i64) -> Result<Duration, Failure> {
    Ok(duration("timeout_ms", timeout_ms)?.min(FOREVER))
}

/// Converts a duration argument in milliseconds, where -1 means no limit.
pub(crate) fn duration(name: &str, milliseconds: i64) -> Result<Duration, Failure> {
    match u64::try_from(milliseconds) {
        Ok(milliseconds) => Ok(Duration::from_millis(milliseconds)),
        Err(_) if milliseconds == -1 => Ok(Duration::MAX),
        Err(_) => Err(argument(format!("`{name}` is {milliseconds}: expected 0 or more, or -1 for no limit"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caught_panic_has_an_unknown_outcome() {
        let error = caught(Box::new("a bug")).into_error();
        assert_eq!((error.code, error.outcome), (RAFT_ERR_INTERNAL, RAFT_OUTCOME_UNKNOWN));
    }

    #[test]
    fn any_string_is_accepted_as_a_reason() {
        let texts = [ptr::null(), c"".as_ptr(), c"no \xff text".as_ptr()];
        // SAFETY: each pointer is NULL or a NUL-terminated string.
        let (reasons, failures) =
            unsafe { (texts.map(|text| given_reason(text)), texts.map(|text| given_failure(text))) };
        assert_eq!(reasons, [None, Some("".into()), Some("no \u{fffd} text".into())]);
        assert_eq!(failures, [None, Some("no reason was given".into()), Some("no \u{fffd} text".into())]);
    }

    #[test]
    fn long_reason_is_truncated_at_a_character_boundary() {
        let longest = "x".repeat(MAX_REASON_BYTES);
        assert_eq!(reason_of(longest.as_bytes()), longest);
        let rest = &longest[1..];
        assert_eq!(reason_of(format!("{rest}é").as_bytes()), rest);
        // Each invalid byte becomes a three-byte replacement character.
        assert_eq!(reason_of(&[0xff; MAX_REASON_BYTES]).len(), MAX_REASON_BYTES / 3 * 3);
    }
}
