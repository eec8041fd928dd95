// The benchmarks with the load of large_load.go: the highest rate, recovery, and a long run.

package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"faults/measure"
	"launch"
)

var startRate = flag.Int("rate", 1000, "large: the first rate of writes per second; soak: the rate")

const (
	maxP99Milliseconds      = 100
	maxWatchLagMilliseconds = 1000
	minPageShare            = 0.9
)

// withLargeLoad creates a store for target, and fills it.
func withLargeLoad(target string, run func(subject, *largeLoad)) {
	s := subject{&store{cluster: newCluster(clusterOptions{
		etcd: target == "etcd", flags: []string{"--quota-backend-bytes=68719476736"}})}, target}
	defer s.close()
	s.start()
	var load *largeLoad
	elapsed := measure.Milliseconds(func() { load = newLargeLoad(s) })
	printRow(target, "fill", fmt.Sprintf("%.0f s, peak RSS %s MB, %.2f bytes on disk per byte",
		elapsed/1000, formatPeaks(s.takePeakRSS()), diskMegabytes(s.DataDir(s.Members[0]))*1e6/
			float64(*podCount**podBytes+*nodeCount*load.nodes.valueSize)))
	syscall.Sync()
	run(s, load)
}

// cpuSeconds returns the CPU time of a process or a thread, given its directory in /proc.
func cpuSeconds(dir string) float64 {
	stat, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return 0 // The thread has exited.
	}
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')'):]))
	var user, system float64
	must(fmt.Sscan(fields[12]+" "+fields[13], &user, &system))
	const ticksPerSecond = 100
	return (user + system) / ticksPerSecond
}

// cpuTimes returns the CPU time of all members, and of each of their threads by its directory.
func (c *cluster) cpuTimes() (total float64, threads map[string]float64) {
	threads = map[string]float64{}
	for _, m := range c.Members {
		total += cpuSeconds(fmt.Sprint("/proc/", m.Pid()))
		for _, dir := range must(filepath.Glob(fmt.Sprint("/proc/", m.Pid(), "/task/*"))) {
			threads[dir] = cpuSeconds(dir)
		}
	}
	return total, threads
}

// busiestThreads describes the thread of each name that has used the most CPU time since before.
func busiestThreads(before, after map[string]float64, writes int) string {
	byName := map[string]float64{}
	for dir, seconds := range after {
		comm, _ := os.ReadFile(dir + "/comm") // Empty if the thread has just exited.
		name := strings.TrimSpace(string(comm))
		byName[name] = max(byName[name], (seconds-before[dir])*1e6/float64(writes))
	}
	names := slices.SortedFunc(maps.Keys(byName),
		func(a, b string) int { return cmp.Compare(byName[b], byName[a]) })
	var parts []string
	for _, name := range names[:min(5, len(names))] {
		parts = append(parts, fmt.Sprintf("%s %.0f", name, byName[name]))
	}
	return strings.Join(parts, ", ")
}

func diskMegabytes(dir string) (megabytes float64) {
	// A member may delete a file at any time.
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		var stat syscall.Stat_t
		if syscall.Stat(path, &stat) == nil {
			megabytes += float64(stat.Blocks) * 512 / 1e6
		}
		return nil
	})
	return megabytes
}

// tryRate returns whether the writes, the lists and the watchers all keep up with a rate.
func tryRate(s subject, load *largeLoad, rate int) bool {
	totalBefore, threadsBefore := s.cpuTimes()
	result := load.runFor(cmp.Or(*duration, compactionInterval), rate)
	total, threads := s.cpuTimes()
	writes := result.writes.Milliseconds
	p99 := measure.Quantile(writes, .99)
	pages, duePages := len(result.pages.Milliseconds), len(writes)/writesPerPage
	printRow(s.target, fmt.Sprint(rate, " writes/s"), fmt.Sprintf(
		"p50 %.1f ms, p99 %.0f ms, %d of %d pages in %.0f ms each, watch lag %.0f ms, %d errors, "+
			"%.0f µs of CPU time per write (%s), peak RSS %s MB, disk %.0f MB",
		measure.Quantile(writes, .5), p99, pages, duePages,
		measure.Quantile(result.pages.Milliseconds, .5),
		result.watchLag, len(result.errors()), (total-totalBefore)*1e6/float64(len(writes)),
		busiestThreads(threadsBefore, threads, len(writes)), formatPeaks(s.takePeakRSS()),
		diskMegabytes(s.DataDir(s.Members[0]))))
	return p99 < maxP99Milliseconds && len(result.errors()) == 0 &&
		result.watchLag < maxWatchLagMilliseconds && float64(pages) >= minPageShare*float64(duePages)
}

// highestRate moves in steps of 25 %. A rate has two attempts, because machines stall.
func highestRate(s subject, load *largeLoad) (highest int) {
	sustains := func(rate int) bool { return tryRate(s, load, rate) || tryRate(s, load, rate) }
	for rate := *startRate; sustains(rate); rate = rate * 5 / 4 {
		highest = rate
	}
	const minRate = 50
	for rate := *startRate / 2; highest == 0 && rate >= minRate; rate /= 2 {
		if sustains(rate) {
			highest = rate
		}
	}
	return highest
}

// underLoad prints the duration that work returns, and how the writes fare while work runs.
func underLoad(s subject, load *largeLoad, rate int, name string, work func() float64) {
	ctx, stopLoad := context.WithCancel(context.Background())
	var result largeSamples
	var elapsed float64
	parallel(2, func(i int) {
		if i == 0 {
			result = load.run(ctx, rate)
			return
		}
		defer stopLoad()
		elapsed = work()
	})
	printRow(s.target, name, fmt.Sprintf(
		"%.1f s at %d writes/s, p99 %.0f ms, %d errors, peak RSS %s MB", elapsed/1000, rate,
		measure.Quantile(result.writes.Milliseconds, .99), len(result.errors()),
		formatPeaks(s.takePeakRSS())))
}

// timeRecovery starts m after prepare, and waits under load until it serves a linearizable read.
func timeRecovery(s subject, load *largeLoad, rate int, name string, m *launch.Member,
	prepare func()) {
	underLoad(s, load, rate, name, func() float64 {
		check(m.Stop(syscall.SIGKILL))
		prepare()
		return measure.Milliseconds(func() {
			check(s.StartMember(m))
			await(name, func() {
				c := endpoint{Address: m.Address, CAFile: s.CAFile()}.connect()
				defer c.Close()
				attempt, cancel := context.WithTimeout(c.Ctx(), 250*time.Millisecond)
				defer cancel()
				must(c.Get(attempt, "/"))
			})
		})
	})
}

// measureFullReads reads the whole store. The list ignores revisions, because they get compacted.
func measureFullReads(s subject, load *largeLoad, rate int) {
	c := s.connect(0)
	underLoad(s, load, rate, "list of all pods", func() float64 {
		return measure.Milliseconds(func() {
			end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(load.pods.prefix))
			for start, more := load.pods.prefix, true; more; {
				page := c.get(start, end, clientv3.WithLimit(500))
				start, more = string(page.Kvs[len(page.Kvs)-1].Key)+"\x00", page.More
			}
		})
	})
	underLoad(s, load, rate, "snapshot", func() float64 {
		return measure.Milliseconds(func() { must(io.Copy(io.Discard, must(c.Snapshot(c.Ctx())))) })
	})
}

func measureRecovery(s subject, load *largeLoad, rate int) {
	address, admin := s.endpoint("follower", "").Address, s.connect(0)
	m := s.Members[slices.Index(s.Addresses(), address)]
	timeRecovery(s, load, rate, "restart after a kill", m, func() {})
	timeRecovery(s, load, rate, "replacement", m, func() {
		for _, member := range must(admin.MemberList(admin.Ctx())).Members {
			if member.Name == m.Name {
				await("the removal", func() { must(admin.MemberRemove(admin.Ctx(), member.ID)) })
			}
		}
		check(os.RemoveAll(s.DataDir(m)))
		await("the addition", func() { must(admin.MemberAdd(admin.Ctx(), []string{m.PeerURL})) })
		m.Joins = true
	})
}

func large() {
	*timeout = max(*timeout, time.Hour)
	printHeader("Target", "Phase", "Result")
	for _, target := range strings.Split(cmp.Or(*at, "leader,etcd"), ",") {
		runOrReport(target, func() {
			withLargeLoad(target, func(s subject, load *largeLoad) {
				rate := highestRate(s, load)
				printRow(target, "highest rate", fmt.Sprint(rate, " writes/s"))
				if len(s.Members) > 1 {
					measureRecovery(s, load, max(rate/2, 100))
				}
				measureFullReads(s, load, 100)
			})
		})
	}
}

// soak runs the load through the balancer with a backup agent, and prints the resources in use.
func soak() {
	const intervals = 30
	total := cmp.Or(*duration, time.Hour)
	*timeout = max(*timeout, total+time.Hour)
	printHeader("Minute", "Writes", "Peak RSS in MB and descriptors (members, balancer, agent)")
	withLargeLoad("balancer", func(s subject, load *largeLoad) {
		archive := s.Path("data/archive")
		agent := must(s.Spawn("agent", exec.Command(filepath.Join(*binDir, "synodctl"), "backup", "run",
			archive, "--endpoints="+s.balancer.Address, fmt.Sprint("--retention=", total/6),
			fmt.Sprint("--base-interval=", total/6))))
		for i := 1; i <= intervals; i++ {
			result := load.runFor(total/intervals, *startRate)
			var descriptors []int
			for _, pid := range append(s.pids(), agent.Pid()) {
				descriptors = append(descriptors, len(must(os.ReadDir(fmt.Sprint("/proc/", pid, "/fd")))))
			}
			printRow(fmt.Sprintf("%.0f", (total*time.Duration(i)/intervals).Minutes()),
				fmt.Sprintf("p99 %.0f ms", measure.Quantile(result.writes.Milliseconds, .99)),
				fmt.Sprintf("%s; %v; disk %.0f MB, archive %.0f MB",
					formatPeaks(takePeakRSS(append(s.pids(), agent.Pid()))), descriptors,
					diskMegabytes(s.DataDir(s.Members[0])), diskMegabytes(archive)))
			result.writes.check()
			result.pages.check()
		}
	})
}
