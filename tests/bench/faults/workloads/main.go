// Command workloads runs workloads on Synod and etcd. See ../../workloads.sh.
//
// A failed request or check panics. The function try turns the panic into the error of one
// workload, so that the remaining workloads still run.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

var (
	root       = flag.String("root", ".", "root of the repository")
	binDir     = flag.String("bin", "", "directory of Synod's programs (default: build/release/bin)")
	etcdPath   = flag.String("etcd", "", "etcd program (default: the output of newest_etcd.sh)")
	listNames  = flag.Bool("list", false, "print the names of the workloads and exit")
	size       = flag.Int("members", 3, "members per cluster")
	useTLS     = flag.Bool("tls", false, "connect to the members and the balancer with TLS")
	useAuth    = flag.Bool("auth", false, "enable authentication, and run as an ordinary user")
	useObjects = flag.Bool("objects", false, "write values that compress as Kubernetes objects do")
	timeout    = flag.Duration("timeout", 4*time.Minute, "time limit of one workload")
	rounds     = flag.Int("rounds", 3, "everyday, random: rounds per median")
	duration   = flag.Duration("duration", 0,
		"duration of a round (default: 300ms), a flood (3s), a rate of large (15s) or soak (1h)")
	at = flag.String("at", "",
		"comma-separated targets: leader, follower, balancer, etcd (default: leader,balancer)")

	workDir string
	failed  bool // Determines the exit code.
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func require(condition bool, format string, args ...any) {
	if !condition {
		panic(fmt.Errorf(format, args...))
	}
}

func try(run func()) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%v", reason)
		}
	}()
	run()
	return nil
}

// failure marks the run as failed and returns the text of a table cell.
func failure(err error) string {
	failed = true
	return fmt.Sprintf("**FAILED**: %.250s", strings.Join(strings.Fields(err.Error()), " "))
}

// runOrReport prints a table row if run fails.
func runOrReport(name string, run func()) {
	if err := try(run); err != nil {
		printRow(name, failure(err))
	}
}

func printRow(cells ...string) { fmt.Println("|", strings.Join(cells, " | "), "|") }

func printHeader(cells ...string) {
	printRow(cells...)
	fmt.Println("|" + strings.Repeat("---|", len(cells)))
}

func targets() []string { return strings.Split(cmp.Or(*at, "leader,balancer"), ",") }

// selected returns the items that the arguments name, or all items if there are no arguments.
func selected[T any](items []T, name func(T) string) (result []T) {
	used := map[string]bool{}
	for _, item := range items {
		matches := flag.NArg() == 0
		for _, pattern := range flag.Args() {
			if must(filepath.Match(pattern, name(item))) {
				matches, used[pattern] = true, true
			}
		}
		if matches {
			result = append(result, item)
		}
	}
	for _, pattern := range flag.Args() {
		require(used[pattern], "no workload matches %q; see --list, and put flags first", pattern)
	}
	if *listNames {
		for _, item := range result {
			fmt.Println(name(item))
		}
		exit()
	}
	return result
}

func exit() {
	// Remove succeeds only if there are no logs.
	if failed && os.Remove(workDir) != nil {
		log.Print("the logs are in ", workDir)
	}
	if failed {
		os.Exit(1)
	}
	check(os.RemoveAll(workDir))
	os.Exit(0)
}

// cleanUpOnSignal keeps an interrupted run from leaving gigabytes of data behind.
func cleanUpOnSignal() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	received := <-signals
	_ = os.RemoveAll(workDir) // A member may still create a file before it is killed.
	log.Fatal(received)
}

func main() {
	log.SetFlags(0)
	if len(os.Args) == 2 && os.Args[1] == bystanderCommand {
		bystanderMain()
		return
	}
	commands := map[string]func(){"everyday": everyday, "reproducers": reproduce,
		"random": random, "flood": floodMethods, "kubernetes": kubernetes,
		"large": large, "soak": soak}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		log.Fatal("unknown command; see workloads.sh --help")
	}
	check(flag.CommandLine.Parse(os.Args[2:]))
	*binDir = cmp.Or(*binDir, filepath.Join(*root, "build/release/bin"))
	// The system's temporary directory may be in memory, where syncs cost nothing.
	workDir = must(os.MkdirTemp(filepath.Join(*root, "build/bench"), "workloads."))
	go cleanUpOnSignal()
	if err := try(commands[os.Args[1]]); err != nil {
		log.Print(failure(err))
	}
	exit()
}
