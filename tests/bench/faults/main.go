// This program runs etcd clients against a cluster while its members fail, and checks what the
// clients observed. Run it through ../faults.sh, which builds it and describes the arguments.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"time"

	"launch"
)

// The systems under test.
const (
	synod       = "synod"
	etcdDirect  = "etcd"
	etcdHAProxy = "haproxy"
)

type options struct {
	root     string // The root of the repository.
	bin      string // The directory of the Synod programs.
	duration time.Duration
	tls      bool
	tokenTTL time.Duration
}

// measure runs the workload and the faults against a new cluster whose files are stored in dir.
func measure(system, dir string, opts options) (*result, error) {
	c := &cluster{options: opts, system: system,
		Cluster: launch.Cluster{Dir: dir, Bin: opts.bin, Timeout: waitTimeout}}
	defer c.close()
	if err := c.start(); err != nil {
		return nil, err
	}
	streams, err := openStreams(c)
	if err != nil {
		return nil, err
	}
	defer streams.close()
	callers, err := startCallers(c)
	if err != nil {
		return nil, err
	}
	r := &result{system: system}
	start := time.Now()
	faults := injector{cluster: c, callers: callers, result: r}
	err = faults.run(schedule(system, opts.duration))
	r.duration = time.Since(start)
	r.tokensExpired = opts.tls && opts.tokenTTL < r.duration
	if err = errors.Join(err, callers.stop()); err != nil {
		return nil, err
	}
	log.Printf("%s: checking the results", system)
	if r.calls, err = readHistories(dir); err != nil {
		return nil, err
	}
	if r.streams, err = streams.check(); err != nil {
		return nil, err
	}
	r.keys, err = checkKeys(r.calls, c)
	return r, err
}

// measureInNewDirectory calls measure and keeps the logs and histories unless the run was clean.
func measureInNewDirectory(system string, opts options) (*result, error) {
	dir, err := os.MkdirTemp(filepath.Join(opts.root, "build/bench/faults"), system+".")
	if err != nil {
		return nil, err
	}
	r, err := measure(system, dir, opts)
	if err == nil && r.clean() {
		return r, os.RemoveAll(dir)
	}
	log.Printf("%s: the logs and histories are in %s", system, dir)
	return r, errors.Join(err, os.RemoveAll(filepath.Join(dir, "data")))
}

func main() {
	var opts options
	flag.StringVar(&opts.root, "root", ".", "root of the repository")
	flag.StringVar(&opts.bin, "bin", "", "directory of the Synod programs")
	flag.BoolVar(&opts.tls, "tls", false, "enable TLS for clients and authentication")
	flag.DurationVar(&opts.tokenTTL, "token-ttl", 10*time.Second,
		"with --tls: lifetime of the callers' tokens")
	seconds := flag.Int("seconds", 300, "minimum duration of each run")
	flag.Parse()
	log.SetFlags(log.Ltime | log.Lmicroseconds)
	opts.duration = time.Duration(*seconds) * time.Second
	if opts.bin == "" {
		opts.bin = filepath.Join(opts.root, "build/release/bin")
	}
	unknown := func(s string) bool { return s != synod && s != etcdDirect && s != etcdHAProxy }
	if *seconds <= 0 || flag.NArg() == 0 || slices.ContainsFunc(flag.Args(), unknown) {
		fmt.Fprintln(os.Stderr,
			"usage: faults.sh [--seconds 300] [--bin DIR] [--tls] [--token-ttl 10s]",
			"synod|etcd|haproxy...")
		os.Exit(2)
	}

	var results []*result
	status := 0
	for _, system := range flag.Args() {
		r, err := measureInNewDirectory(system, opts)
		if err != nil {
			log.Printf("%s: the run did not finish: %v", system, err)
			status = 1
			continue
		}
		if system == synod && !r.clean() {
			status = 1
		}
		results = append(results, r)
	}
	if len(results) > 0 {
		printReport(results)
	}
	os.Exit(status)
}
