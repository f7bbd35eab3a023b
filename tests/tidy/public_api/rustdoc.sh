#!/bin/sh
# Runs rustdoc with JSON output, which a stable toolchain allows only with RUSTC_BOOTSTRAP. The variable is set here and
# not for cargo, because the build scripts of dependencies read it. cargo would then build all dependencies again, and
# once more without it.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@"
