//! Macros that use an item as strictly as a program may. Each line of a table becomes code that a program could
//! contain.

/// Structs that programs build and destructure. A new field or another type breaks them.
macro_rules! structs {
    ($($type:ident { $($field:ident: $of:ty),* $(,)? })*) => {$(
        const _: fn($type) -> $type = |value| {
            let $type { $($field),* } = value;
            $(let $field: $of = $field;)*
            $type { $($field),* }
        };
    )*};
}

/// Structs with one unnamed field.
macro_rules! numbers {
    ($($type:ident($of:ty))*) => {$(
        const _: fn($type) -> $of = |$type(value)| value;
        const _: fn($of) -> $type = $type;
    )*};
}

/// Structs that programs only read. They keep these fields and may get others.
macro_rules! fields {
    ($($type:ident { $($field:ident: $of:ty),* $(,)? })*) => {$(
        const _: fn(&$type) = |value| {
            $(let _: &$of = &value.$field;)*
        };
    )*};
}

/// Enums that programs match without a wildcard. A new variant breaks them.
macro_rules! enums {
    ($($type:ident { $($variant:ident $(($of:ty))? $({ $($field:ident: $kind:ty),* })?),* $(,)? })*) => {$(
        const _: fn($type) -> $type = |value| match value {$(
            $type::$variant $((named!(inner, $of)))? $({ $($field),* })? => {
                $(let inner: $of = inner;)?
                $($(let $field: $kind = $field;)*)?
                $type::$variant $((named!(inner, $of)))? $({ $($field),* })?
            }
        )*};
    )*};
}

/// Enums that are `non_exhaustive`. They keep these variants and may get others.
macro_rules! open_enums {
    ($($type:ident { $($variant:ident $(($of:ty))? $({ $($field:ident: $kind:ty),* })?),* $(,)? })*) => {$(
        const _: fn($type) -> Option<$type> = |value| match value {
            $($type::$variant $((named!(inner, $of)))? $({ $($field),* })? => {
                $(let inner: $of = inner;)?
                $($(let $field: $kind = $field;)*)?
                Some($type::$variant $((named!(inner, $of)))? $({ $($field),* })?)
            })*
            _ => None,
        };
    )*};
}

/// Expands to the name alone. A macro's repetition has to mention the type on which it depends.
macro_rules! named {
    ($name:ident, $of:ty) => {
        $name
    };
}

/// Types, grouped by the traits that they all have.
macro_rules! traits {
    ($($($bound:ident $(<$of:ty>)?),+ => $($type:ident)+;)*) => {$(
        const _: () = {
            const fn has<T: $($bound $(<$of>)? +)+ 'static>() {}
            $(has::<$type>();)+
        };
    )*};
}

/// Functions and methods with their signatures. A function that takes any convertible type has one line for each of two
/// such types.
macro_rules! calls {
    ($($($path:ident)::+: $signature:ty;)*) => {$(
        const _: $signature = $($path)::+;
    )*};
}

/// Constants with their types.
macro_rules! constants {
    ($($of:ty => $($name:ident)+;)*) => {$(
        $(const _: $of = $name;)+
    )*};
}
