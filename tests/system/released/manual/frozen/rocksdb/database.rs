//! RocksDB, as far as this example needs it: `engine.cc` behind safe functions.

use std::ffi::{CStr, CString, c_char, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::ptr::{self, NonNull};

unsafe extern "C" {
    fn engine_open(
        dir: *const c_char,
        on_table: extern "C" fn(*mut c_void, *const c_char, bool),
        context: *mut c_void,
        db: *mut *mut c_void,
    ) -> *mut c_char;
    fn engine_put(
        db: *mut c_void,
        key: *const u8,
        key_len: usize,
        value: *const u8,
        value_len: usize,
    ) -> *mut c_char;
    fn engine_checkpoint(db: *mut c_void, dir: *const c_char) -> *mut c_char;
    fn engine_close(db: *mut c_void);
    fn engine_count(dir: *const c_char, keys: *mut u64) -> *mut c_char;
    fn free(allocated: *mut c_void);
}

/// Receives the path of each table file when it is complete (`true`), and when RocksDB has removed it.
type OnTable = Box<dyn Fn(&Path, bool) + Send + Sync>;

/// Open database.
pub struct Database {
    db: NonNull<c_void>,
    /// Passed to RocksDB as a pointer, so it must not move.
    on_table: *mut OnTable,
}

impl Database {
    /// Opens a database, and creates it if it is absent.
    pub fn open(dir: &Path, on_table: impl Fn(&Path, bool) + Send + Sync + 'static) -> Result<Self, String> {
        let (dir, mut db) = (c_path(dir)?, ptr::null_mut());
        let on_table = Box::into_raw(Box::new(Box::new(on_table) as OnTable));
        // SAFETY: the path ends with a zero, and `on_table` lives until `drop` has closed the database.
        let opened = unsafe { engine_open(dir.as_ptr(), told, on_table.cast(), &raw mut db) };
        check(opened)?;
        let db = NonNull::new(db).ok_or("RocksDB returned no database")?;
        Ok(Self { db, on_table })
    }

    /// Writes a key.
    pub fn put(&self, key: &[u8], value: &[u8]) -> Result<(), String> {
        // SAFETY: the database is open, and RocksDB copies both slices before it returns.
        check(unsafe { engine_put(self.db.as_ptr(), key.as_ptr(), key.len(), value.as_ptr(), value.len()) })
    }

    /// Makes a directory that is this database as it is now. Its tables are hard links.
    pub fn checkpoint(&self, dir: &Path) -> Result<(), String> {
        let dir = c_path(dir)?;
        // SAFETY: the database is open, and the path ends with a zero.
        check(unsafe { engine_checkpoint(self.db.as_ptr(), dir.as_ptr()) })
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // SAFETY: nothing else uses the database.
        unsafe { engine_close(self.db.as_ptr()) };
        // SAFETY: the pointer is from `Box::into_raw`, and no thread of RocksDB is left to use it.
        drop(unsafe { Box::from_raw(self.on_table) });
    }
}

/// Counts the keys of a database that nobody writes to.
pub fn count(dir: &Path) -> Result<u64, String> {
    let (dir, mut keys) = (c_path(dir)?, 0);
    // SAFETY: the path ends with a zero, and `keys` outlives the call.
    check(unsafe { engine_count(dir.as_ptr(), &raw mut keys) })?;
    Ok(keys)
}

extern "C" fn told(context: *mut c_void, path: *const c_char, created: bool) {
    // SAFETY: `context` is the pointer that `open` has passed, and the path ends with a zero.
    let (on_table, path) = unsafe { (&*context.cast::<OnTable>(), CStr::from_ptr(path)) };
    on_table(&PathBuf::from(std::ffi::OsStr::from_bytes(path.to_bytes())), created);
}

fn c_path(path: &Path) -> Result<CString, String> {
    CString::new(path.as_os_str().as_bytes()).map_err(|error| error.to_string())
}

fn check(error: *mut c_char) -> Result<(), String> {
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: the message ends with a zero, and belongs to this function.
    let message = unsafe { CStr::from_ptr(error) }.to_string_lossy().into_owned();
    // SAFETY: `strdup` has allocated it.
    unsafe { free(error.cast()) };
    Err(message)
}
