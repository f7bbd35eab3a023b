"""The cells of the comparison, their samples, and the table."""

from dataclasses import dataclass, field
from statistics import median

from page_cache import DROP_SECONDS

KIB, MIB = 1 << 10, 1 << 20
# Objects that the GETs of each size read. No number is a multiple of 3, so every node is asked for every object.
READ_SETS = {4 * KIB: 256, 128 * KIB: 128, MIB: 64, 64 * MIB: 2}
# The ranges are in 1 GiB, which is 16 times the cache of a Ringway node.
RANGE_OBJECTS = 16
RANGE_OBJECT_BYTES = 64 * MIB


def size_text(size: int) -> str:
    return f"{size // MIB} MiB" if size >= MIB else f"{size // KIB} KiB"


@dataclass(frozen=True)
class Cell:
    operation: str
    size: int
    clients: int
    # Cells of one group share a start of the stores, and a table.
    group: str = "objects"
    is_cold: bool = False

    @property
    def writes(self) -> bool:
        return self.operation in ("put", "upload")

    @property
    def name(self) -> str:
        size = size_text(self.size).replace(" ", "")[:-2].lower()
        if self.group == "range":
            return f"range-{size}-{'cold' if self.is_cold else 'warm'}"
        if self.group == "bucket":
            return "bucket"
        if self.group == "freeze":
            return f"freeze-{self.operation}"
        return f"{self.operation}-{size}-{self.clients}" if self.operation in ("get", "put") else self.operation


SMALL = [(size, clients) for size in (4 * KIB, 128 * KIB, MIB) for clients in (1, 64)]
LARGE_PUT = Cell("put", 64 * MIB, 4)
UPLOAD = Cell("upload", 1024 * MIB, 1)
BUCKET = Cell("put", 4 * KIB, 64, "bucket")
# The writes come last in their group, because they may fill the space. The stores then start again without any object.
CELLS = [
    *(Cell("get", size, clients) for size, clients in SMALL),
    Cell("get", 64 * MIB, 1),
    Cell("list", 0, 1),
    *(Cell("put", size, clients) for size, clients in SMALL),
    LARGE_PUT,
    UPLOAD,
    *(Cell("get", size, 16, "range", is_cold) for is_cold in (False, True) for size in (4 * KIB, 64 * KIB)),
    *(Cell(operation, 4 * KIB, 4, "freeze") for operation in ("get", "put")),
    BUCKET,
]


@dataclass(frozen=True)
class Sample:
    """One measurement. Processor times and counts are those of one request."""

    rate: float
    p50_millis: float
    p99_millis: float
    cpu_millis: float = 0
    flushes: float = 0
    entries: float = 0
    read_bytes: float = 0
    written_bytes: float = 0
    # Bytes that the store's processes have read from the disk, and by system calls.
    own_disk_bytes: float = 0
    call_bytes: float = 0
    complete_seconds: float = 0
    after_seconds: float = 0
    # Seconds for one request, with the work after the answers.
    whole_seconds: float = 0
    client_cpu_millis: float = 0
    others_cores: float = 0
    # Longest request for each node that was frozen, and the repeated requests of all these freezes.
    pauses_millis: tuple[float, ...] = ()
    retries: float = 0
    # For Ringway: the time of each node's threads by their names, and the thread of the bucket's shard.
    thread_millis: list[dict[str, float]] = field(default_factory=list)
    shard_thread: str = ""


@dataclass
class Row:
    """All rounds of one store in one cell."""

    samples: list[Sample] = field(default_factory=list)
    notes: set[str] = field(default_factory=set)
    failure: str = ""

    def median(self, figure: str) -> float:
        return float(median(getattr(sample, figure) for sample in self.samples))


def number(value: float) -> str:
    """Returns a number with at least three digits."""
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2 if value >= 1 else 3}f}"


LEGEND = """\
# /s, MB/s: requests with a right answer, from the first request to the last answer; range: of the rounds' rates
# CPU ms, flushes: of all processes of the store and of the whole disk, for one request, until the store is quiet
# after s: time from the last answer until the store is quiet; client ms: the client's CPU for one request
# others: cores that the idle stores took meanwhile, in the worst round
# entries: of Ringway's logs, for one request; read, written: bytes of the whole disk, for each byte of an object"""
COLUMNS = ["/s", "range", "MB/s", "p50 ms", "p99 ms", "CPU ms", "flushes", "after s", "client ms", "others"]
RANGE_LEGEND = f"""\
# ranges begin at random multiples of 4 KiB in {RANGE_OBJECTS} objects of {size_text(RANGE_OBJECT_BYTES)}, \
which each node has read before; 16 clients
# warm: the store's files are read into the page cache before each measurement
# cold: their pages are dropped before it, and every {DROP_SECONDS * 1e3:.0f} ms during it; \
inodes, files of one page and the store's own cache stay
# disk KiB, calls KiB: read by the store's processes for one request, from the disk and by calls such as read and
#   sendfile, also from sockets; Linux does not count reads by io_uring as calls"""
FREEZE_LEGEND = """\
# each node in turn is frozen by SIGSTOP for --seconds, while 4 clients send requests of 4 KiB to the other two
# pause ms: longest request of a round, from before a freeze until after its end; worst ms: of all rounds
# node N: longest request while that node was frozen; a leader moves, so it may be frozen more than once
# retries: answers of 500 or more in a round; the client repeats such a request, and counts the time of all attempts"""
HEADS = {
    "objects": [*COLUMNS, "entries", "read", "written"],
    "range": [*COLUMNS, "disk KiB", "calls KiB"],
    "freeze": ["pause ms", "worst ms", "node 1", "node 2", "node 3", "p50 ms", "retries"],
}
LEGENDS = {"range": RANGE_LEGEND, "freeze": FREEZE_LEGEND}


def line(cell: str, store: str, columns: list[str]) -> str:
    return f"{cell:<16}{store:<10}" + "".join(f"{column:>10}" for column in columns)


def freeze_columns(row: Row) -> list[str]:
    rounds = [sample.pauses_millis for sample in row.samples]
    longest = [max(pauses) for pauses in rounds]
    figures = [median(longest), max(longest), *map(median, zip(*rounds, strict=True)), row.median("p50_millis")]
    return [*map(number, figures), f"{row.median('retries'):.0f}"]


def table_line(cell: Cell, store: str, row: Row) -> str:
    if row.failure:
        return f"{line(cell.name, store, [])}failed: {row.failure}"
    if cell.group == "freeze":
        return "  ".join([line(cell.name, store, freeze_columns(row)), *sorted(row.notes)])
    rate, rates = row.median("rate"), [sample.rate for sample in row.samples]
    columns = [number(rate), f"{(max(rates) - min(rates)) / rate * 100:.0f} %"]
    columns += [number(rate * cell.size / 1e6) if cell.size else "-"]
    columns += [number(row.median("p50_millis")), number(row.median("p99_millis"))]
    if store != "disk":
        flushes = f"{row.median('flushes'):.2f}" if cell.writes else "-"
        columns += [number(row.median("cpu_millis")), flushes]
        columns += [f"{row.median('after_seconds'):.1f}", number(row.median("client_cpu_millis"))]
        columns += [f"{max(sample.others_cores for sample in row.samples):.2f}"]
        if cell.writes:
            columns += [f"{row.median('entries'):.2f}" if row.median("entries") else "-"]
            columns += [f"{row.median(figure) / cell.size:.2f}" for figure in ("read_bytes", "written_bytes")]
        if cell.group == "range":
            columns += [number(row.median(figure) / KIB) for figure in ("own_disk_bytes", "call_bytes")]
    return "  ".join([line(cell.name, store, columns), *sorted(row.notes)])
