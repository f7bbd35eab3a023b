"""Runs a program under a seccomp profile, which libseccomp compiles as it does for a container runtime.

    under_profile.py PROFILE PROGRAM [ARGUMENT...]
"""

import ctypes
import json
import os
import sys

ALLOW, ERRNO = 0x7FFF0000, 0x00050000
OPERATORS = {"SCMP_CMP_EQ": 4, "SCMP_CMP_MASKED_EQ": 7}


class Comparison(ctypes.Structure):
    _fields_ = [("index", ctypes.c_uint), ("op", ctypes.c_int), ("one", ctypes.c_uint64), ("two", ctypes.c_uint64)]


def action(name, errno):
    return ctypes.c_uint32({"SCMP_ACT_ALLOW": ALLOW, "SCMP_ACT_ERRNO": ERRNO | errno}[name])


with open(sys.argv[1]) as file:
    profile = json.load(file)
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
context = ctypes.c_void_p(seccomp.seccomp_init(action(profile["defaultAction"], profile["defaultErrnoRet"])))
for rule in profile["syscalls"]:
    given = [(of["index"], OPERATORS[of["op"]], of["value"], of.get("valueTwo", 0)) for of in rule.get("args", [])]
    comparisons = (Comparison * len(given))(*given)
    for name in rule["names"]:
        # A runtime also skips the calls that its library or this architecture does not have.
        number = seccomp.seccomp_syscall_resolve_name(name.encode())
        if number >= 0:
            what = action(rule["action"], rule.get("errnoRet", 1))
            assert seccomp.seccomp_rule_add_array(context, what, number, len(given), comparisons) == 0, name
assert seccomp.seccomp_load(context) == 0
os.execvp(sys.argv[2], sys.argv[2:])
