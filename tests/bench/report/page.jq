# Functions for page.sh. Unless noted otherwise, the input is the array of all results, which
# sections/measure.sh describes.

# Functions of a number or an array of numbers.
def median: sort | (.[(length - 1) / 2 | floor] + .[length / 2 | floor]) / 2;
def commas: tostring | if length > 3 then (.[:-3] | commas) + "," + .[-3:] else . end;
def number:
  if . >= 100 then round | commas elif . >= 10 then . * 10 | round / 10
  else . * 100 | round / 100 end | tostring;
def spread:
  if length == 0 then "–" elif length == 1 then .[0] | number
  else "\(median | number) (\(min | number)–\(max | number))" end;
def verdict:
  if length == 0 then "–" elif min > 1 then "ahead" elif max < 1 then "**behind**"
  else "no clear difference" end;

# Functions of an array of cells.
def row: "| " + join(" | ") + " |";
def header: row, "|" + "---|" * length;

def of($load; $side): map(select(.load == $load and .side == $side));
def field($load; $side; $field):
  of($load; $side) | map(
    if $field == "amplification" then select(.put_bytes > 0) | .disk_bytes / .put_bytes / .members
    else .[$field] end);
def cell($load; $side; $field): field($load; $side; $field) | spread;

# Returns one ratio per round. A ratio above 1 means that $ours did better.
def ratios($load; $ours; $theirs; $field):
  [field($load; $ours, $theirs; $field)] | transpose | map(select(all(. > 0))
    | if $field == "calls_per_second" then .[0] / .[1] else .[1] / .[0] end);

# Prints a table that compares the first two of $sides. Each of `rows` is [load, text, field].
def comparison($sides; $names; rows):
  (["workload", $names[], "improvement factor", "verdict"] | header),
  (rows as [$load, $text, $field]
    | ratios($load; $sides[0]; $sides[1]; $field) as $ratios
    | [$text, cell($load; $sides[]; $field), ($ratios | spread, verdict)] | row);
def versus_etcd(rows): comparison(["synod", "etcd"]; ["Synod", "etcd"]; rows);

def sizes:
  ["128b", "128 B, 10,000 keys"], ["256b", "256 B, 1,000,000 keys"], ["1k", "1 KiB, 100,000 keys"],
  ["4k", "4 KiB, 100,000 keys"], ["16k", "16 KiB, 100,000 keys"];

# Returns, for each round, the rate at which 16 KiB puts wrote to the disk, in MB/s. The time
# includes the deferred work after the load.
def disk_rates($side):
  of("put-16k"; $side) | map(select(.calls > 0)
    | .disk_bytes / 1e6 / (.put_bytes / 16384 / .calls_per_second + .settle_ms / 1000));
def disk_percentages($side):
  (map(select(.load == "disk")) | group_by(.side) | map(map(.mb_per_second) | median) | max) as $max
  | disk_rates($side) | map(100 * . / $max);

# Groups the intervals of one load of sections/background.sh. The groups may overlap.
def group_by_background_work:
  def has_flush: .flush_cpu_ms > 1;
  def has_compaction: .compaction_cpu_ms > 1;
  def follows_history_compaction: .elapsed_seconds - 1 | round | . >= 60 and . % 60 < 5;
  {
    "flush": map(select(has_flush)),
    "last second of a flush":
      [range(1; length) as $i | select(.[$i] | has_flush | not) | .[$i - 1] | select(has_flush)],
    "RocksDB compaction": map(select(has_compaction)),
    "first 5 s after a history compaction": map(select(follows_history_compaction)),
    "none of these": map(select(has_flush or has_compaction or follows_history_compaction | not))
  };

def side_name: {synod: "Synod", etcd: "etcd", baseline: "previous release"}[.];
def series_name($side; $what): ($side | side_name) + ", " + $what;
