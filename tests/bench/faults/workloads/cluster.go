// The clusters of the workloads: their users, endpoints, restores and memory use.

package main

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"faults/measure"
	"launch"
)

// Each user's password is its name.
const (
	rootUser      = "root"
	workloadUser  = "user"      // May read and write the keys that start with a slash.
	bystanderUser = "bystander" // May read and write the keys that start with its name.
)

var etcdProgram = sync.OnceValue(func() string {
	if *etcdPath != "" {
		return *etcdPath
	}
	script := exec.Command(filepath.Join(*root, "tests/bench/newest_etcd.sh"))
	script.Stderr = os.Stderr
	return strings.TrimSpace(string(must(script.Output())))
})

// await repeats attempt until it succeeds.
func await(what string, attempt func()) {
	check(launch.Await(what, *timeout, 50*time.Millisecond, func() error { return try(attempt) }))
}

type clusterOptions struct {
	etcd      bool
	auth      bool          // Enables authentication even without --auth.
	size      int           // Overrides --members.
	peerDelay time.Duration // Round-trip time between members.
	flags     []string
}

type cluster struct {
	launch.Cluster
	clusterOptions
	balancer launch.Balancer // Unset for etcd.
	closers  []io.Closer
}

// newCluster returns a cluster that the caller must start and close.
func newCluster(options clusterOptions) *cluster {
	options.auth = options.auth || *useAuth
	return &cluster{clusterOptions: options, Cluster: launch.Cluster{
		Dir: must(os.MkdirTemp(workDir, "cluster")), Bin: *binDir, Timeout: *timeout,
		Flags: append([]string{"--quota-backend-bytes=8589934592"}, options.flags...)}}
}

func clientURL(address string) string {
	if *useTLS {
		return "https://" + address
	}
	return "http://" + address
}

// distant returns an address that leads to target with the given round-trip time.
func (c *cluster) distant(target string, roundTrip time.Duration) string {
	if roundTrip == 0 {
		return target
	}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	c.closers = append(c.closers, listener)
	go measure.Relay(listener, target, roundTrip)
	return listener.Addr().String()
}

func (c *cluster) start() {
	if c.etcd {
		c.Etcd = etcdProgram()
	}
	if *useTLS {
		check(c.EnableTLS(*root))
	}
	c.AddMembers(cmp.Or(c.size, *size))
	for _, m := range c.Members {
		m.PeerURL = "http://" + c.distant(m.PeerAddress, c.peerDelay)
	}
	check(c.StartMembers())
	// A member updates its gauges once per tick, so they can lag behind its health.
	await("the leader's gauge", func() { c.endpoint("leader", "") })
	if c.auth {
		c.enableAuthentication()
	}
	c.startBalancer()
}

func metric(m *launch.Member, name string) float64 {
	return measure.NumberAfter(must(http.Get("http://"+m.MetricsAddress+"/metrics")).Body, name)
}

func (c *cluster) startBalancer() {
	if c.etcd {
		return
	}
	var flags []string
	if c.auth {
		flags = append(flags, "--backend-user="+rootUser+":"+rootUser)
	}
	c.balancer = must(c.StartBalancer("balancer", c.Addresses(), flags...))
}

func (c *cluster) enableAuthentication() {
	admin := c.endpoint("leader", "").connect()
	defer admin.Close()
	for user, prefix := range map[string]string{
		rootUser: "/", workloadUser: "/", bystanderUser: bystanderUser} {
		must(admin.UserAdd(admin.Ctx(), user, user))
		must(admin.RoleAdd(admin.Ctx(), user))
		must(admin.RoleGrantPermission(admin.Ctx(), user, prefix,
			clientv3.GetPrefixRangeEnd(prefix),
			clientv3.PermissionType(clientv3.PermReadWrite)))
		must(admin.UserGrantRole(admin.Ctx(), user, user))
	}
	must(admin.AuthEnable(admin.Ctx()))
}

// restart stops all processes, calls whileStopped and starts them again.
func (c *cluster) restart(signal syscall.Signal, whileStopped func()) {
	check(c.Stop(signal))
	whileStopped()
	check(c.StartMembers())
	c.startBalancer()
}

// restore replaces the cluster by one that is restored from its snapshot, without history. etcd is
// only compacted and restarted, because its restore copies the database file.
func (c *cluster) restore() {
	if c.etcd {
		c.compact()
		c.restart(syscall.SIGKILL, func() {})
		return
	}
	admin := c.endpoint("leader", rootUser).connect()
	defer admin.Close()
	snapshot := c.Path("data/snapshot.db")
	check(os.WriteFile(snapshot, must(io.ReadAll(must(admin.Snapshot(admin.Ctx())))), 0o600))
	c.restart(syscall.SIGKILL, func() {
		for _, m := range c.Members {
			check(os.RemoveAll(c.DataDir(m)))
			check(launch.Run(filepath.Join(*binDir, "synodctl"),
				append([]string{"snapshot", "restore", snapshot}, c.IdentityFlags(m)...)...))
		}
	})
}

func (c *cluster) compactNow() {
	admin := c.endpoint("leader", rootUser).connect()
	defer admin.Close()
	must(admin.Compact(admin.Ctx(), admin.revision(), clientv3.WithCompactPhysical()))
}

func (c *cluster) compact() {
	c.compactNow()
	if !c.etcd {
		time.Sleep(2 * time.Second) // Synod removes the compacted keys in the background.
	}
}

// closeSince closes the clients and relays, except for the first count.
func (c *cluster) closeSince(count int) {
	for _, closer := range c.closers[count:] {
		closer.Close()
	}
	c.closers = c.closers[:count]
}

// close kills the processes and deletes the data. It keeps the logs.
func (c *cluster) close() {
	check(c.Stop(syscall.SIGKILL))
	c.closeSince(0)
	check(os.RemoveAll(c.Path("data")))
}

// endpoint resolves a target of --at. The target "etcd" is etcd's leader.
func (c *cluster) endpoint(target, user string) endpoint {
	e := endpoint{Address: c.balancer.Address, CAFile: c.CAFile()}
	if c.auth {
		e.User = user
	}
	if target == "balancer" {
		return e
	}
	isLeader, known := map[string]float64{"leader": 1, "etcd": 1, "follower": 0}[target]
	require(known, "unknown target %q in --at", target)
	i := slices.IndexFunc(c.Members,
		func(m *launch.Member) bool { return metric(m, "etcd_server_is_leader") == isLeader })
	require(i >= 0, "no member matches the target %q", target)
	e.Address = c.Members[i].Address
	return e
}

const memoryHeader = "Peak RSS in MB (members, balancer)"

// pids returns the IDs of the members and the balancer.
func (c *cluster) pids() (pids []int) {
	for _, m := range c.Members {
		pids = append(pids, m.Pid())
	}
	if !c.etcd {
		pids = append(pids, c.balancer.Pid())
	}
	return pids
}

func (c *cluster) takePeakRSS() []float64 { return takePeakRSS(c.pids()) }

// takePeakRSS returns the peak RSS of each process in MB since the previous call. It fails if a
// process has exited.
func takePeakRSS(pids []int) (peaks []float64) {
	for _, pid := range pids {
		peaks = append(peaks, must(measure.PeakRSS(pid))/1e6)
		check(os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0))
	}
	return peaks
}

func formatPeaks(peaks []float64) string { return strings.Trim(fmt.Sprintf("%.0f", peaks), "[]") }
