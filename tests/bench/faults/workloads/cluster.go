// Clusters of Synod or etcd on free loopback ports.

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
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"faults/measure"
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

var portsTried atomic.Int64

// freeAddress avoids the ephemeral ports, which an outgoing connection could take at any time.
func freeAddress() string {
	for {
		port := 10_000 + (int64(os.Getpid())*100+portsTried.Add(1))%20_000
		address := fmt.Sprint("127.0.0.1:", port)
		// A listener as a probe would stay open in a child process that is being started.
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return address
		}
		conn.Close()
	}
}

func runCommand(program string, args ...string) {
	output, err := exec.Command(program, args...).CombinedOutput()
	require(err == nil, "%s: %v: %s", filepath.Base(program), err, output)
}

// await repeats attempt until it succeeds.
func await(what string, attempt func()) {
	for deadline := time.Now().Add(*timeout); ; time.Sleep(50 * time.Millisecond) {
		err := try(attempt)
		if err == nil {
			return
		}
		require(time.Now().Before(deadline), "timed out waiting for %s: %v", what, err)
	}
}

type clusterOptions struct {
	etcd      bool
	auth      bool          // Enables authentication even without --auth.
	size      int           // Overrides --members.
	peerDelay time.Duration // Round-trip time between members.
	flags     []string
}

type member struct {
	name, address, metricsURL string
	identityFlags             []string // The flags that a restore needs too.
	flags                     []string
}

type cluster struct {
	clusterOptions
	dir       string
	members   []*member
	balancer  string
	processes []*exec.Cmd // The members, followed by the balancer.
	closers   []io.Closer
}

// newCluster returns a cluster that the caller must start and close.
func newCluster(options clusterOptions) *cluster {
	options.auth = options.auth || *useAuth
	return &cluster{clusterOptions: options, dir: must(os.MkdirTemp(workDir, "cluster"))}
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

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

func (c *cluster) createCertificates() {
	runCommand(filepath.Join(*root, "deploy/local/certificates.sh"), c.dir, "server")
}

func (c *cluster) certificateFlags() []string {
	if !*useTLS {
		return nil
	}
	return []string{"--cert-file=" + c.path("server.crt"), "--key-file=" + c.path("server.key")}
}

func (c *cluster) start() {
	if *useTLS {
		c.createCertificates()
	}
	var peers []string
	for i := range cmp.Or(c.size, *size) {
		m := &member{
			name: fmt.Sprint("m", i+1), address: freeAddress(),
			metricsURL: "http://" + freeAddress()}
		peerAddress := freeAddress()
		peerURL := "http://" + c.distant(peerAddress, c.peerDelay)
		m.flags = []string{
			"--listen-client-urls=" + clientURL(m.address), "--listen-metrics-urls=" + m.metricsURL,
			"--advertise-client-urls=" + clientURL(m.address), "--quota-backend-bytes=8589934592",
			"--listen-peer-urls=http://" + peerAddress, "--initial-advertise-peer-urls=" + peerURL}
		peers = append(peers, m.name+"="+peerURL)
		c.members = append(c.members, m)
	}
	for _, m := range c.members {
		m.identityFlags = []string{"--name=" + m.name, "--data-dir=" + c.path("data/"+m.name),
			"--initial-cluster=" + strings.Join(peers, ","), "--initial-cluster-token=workloads"}
	}
	c.startMembers()
	if c.auth {
		c.enableAuthentication()
	}
	c.startBalancer()
}

func (c *cluster) spawn(name, program string, args ...string) *exec.Cmd {
	output := must(os.OpenFile(c.path(name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644))
	defer output.Close()
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(cmd.Start())
	return cmd
}

func stop(cmd *exec.Cmd, signal syscall.Signal) {
	_ = cmd.Process.Signal(signal) // Fails only if the process has already exited.
	_ = cmd.Wait()
}

func (m *member) metric(name string) float64 {
	return measure.NumberAfter(must(http.Get(m.metricsURL+"/metrics")).Body, name)
}

func (c *cluster) awaitHealthy(url string) {
	transport := &http.Transport{TLSClientConfig: tlsConfig(c.caFile()), DisableKeepAlives: true}
	prober := &http.Client{Transport: transport, Timeout: time.Second}
	await(url, func() {
		response := must(prober.Get(url + "/health"))
		response.Body.Close()
		require(response.StatusCode == http.StatusOK, "%s", response.Status)
	})
}

func (c *cluster) startMembers() {
	program := filepath.Join(*binDir, "synod-node")
	if c.etcd {
		program = etcdProgram()
	}
	for _, m := range c.members {
		flags := slices.Concat(m.identityFlags, m.flags, c.flags, c.certificateFlags())
		c.processes = append(c.processes, c.spawn(m.name, program, flags...))
	}
	for _, m := range c.members {
		c.awaitHealthy(m.metricsURL)
	}
}

func (c *cluster) startBalancer() {
	if c.etcd {
		return
	}
	var backends []string
	for _, m := range c.members {
		backends = append(backends, m.address)
	}
	c.balancer = freeAddress()
	flags := append(c.certificateFlags(), "--listen="+c.balancer, "--admin-listen="+freeAddress(),
		"--admin-grpc-listen="+freeAddress(), "--backends="+strings.Join(backends, ","))
	if *useTLS {
		flags = append(flags, "--backend-trusted-ca-file="+c.caFile())
	}
	if c.auth {
		flags = append(flags, "--backend-user="+rootUser+":"+rootUser)
	}
	c.processes = append(c.processes,
		c.spawn("balancer", filepath.Join(*binDir, "synod-balancer"), flags...))
	c.awaitHealthy(clientURL(c.balancer))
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
	for _, process := range slices.Backward(c.processes) {
		stop(process, signal)
	}
	c.processes = nil
	whileStopped()
	c.startMembers()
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
	snapshot := c.path("data/snapshot.db")
	check(os.WriteFile(snapshot, must(io.ReadAll(must(admin.Snapshot(admin.Ctx())))), 0o600))
	c.restart(syscall.SIGKILL, func() {
		for _, m := range c.members {
			check(os.RemoveAll(c.path("data/" + m.name)))
			runCommand(filepath.Join(*binDir, "synodctl"),
				append([]string{"snapshot", "restore", snapshot}, m.identityFlags...)...)
		}
	})
}

func (c *cluster) compact() {
	admin := c.endpoint("leader", rootUser).connect()
	defer admin.Close()
	must(admin.Compact(admin.Ctx(), admin.revision(), clientv3.WithCompactPhysical()))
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
	for _, process := range c.processes {
		stop(process, syscall.SIGKILL)
	}
	c.closeSince(0)
	check(os.RemoveAll(c.path("data")))
}

func (c *cluster) caFile() string {
	if !*useTLS {
		return ""
	}
	return c.path("ca.crt")
}

// endpoint resolves a target of --at. The target "etcd" is etcd's leader.
func (c *cluster) endpoint(target, user string) endpoint {
	e := endpoint{Address: c.balancer, CAFile: c.caFile()}
	if c.auth {
		e.User = user
	}
	if target == "balancer" {
		return e
	}
	isLeader, known := map[string]float64{"leader": 1, "etcd": 1, "follower": 0}[target]
	require(known, "unknown target %q in --at", target)
	i := slices.IndexFunc(c.members,
		func(m *member) bool { return m.metric("etcd_server_is_leader") == isLeader })
	require(i >= 0, "no member matches the target %q", target)
	e.Address = c.members[i].address
	return e
}

const memoryHeader = "Peak RSS in MB (members, balancer)"

// takePeakRSS returns the peak RSS of each process in MB since the previous call. It fails if a
// process has exited.
func (c *cluster) takePeakRSS() (peaks []float64) {
	for _, process := range c.processes {
		pid := process.Process.Pid
		peaks = append(peaks, must(measure.PeakRSS(pid))/1e6)
		check(os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0))
	}
	return peaks
}

func formatPeaks(peaks []float64) string { return strings.Trim(fmt.Sprintf("%.0f", peaks), "[]") }
