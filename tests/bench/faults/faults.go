// The faults and their schedule.

package main

import (
	"cmp"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	fullDuration  = 300 * time.Second // The duration to which the counts in schedule() apply.
	pauseDuration = 3 * time.Second
	downtime      = time.Second     // Time between the election and the restart of a killed leader.
	settleTime    = 2 * time.Second // Time for proxies and clients to reconnect after a fault.
)

var policies = []string{
	"round_robin", "least_request", "random", "weighted", "ring_hash", "performance",
}

type fault struct {
	name   string
	inject func(in *injector, n int) error // n counts the earlier faults with the same name.
}

// schedule returns the faults of a run, with each kind spread evenly over the run. The number of
// kills, pauses and policy switches is proportional to the duration.
func schedule(system string, duration time.Duration) []fault {
	type entry struct {
		fault
		position float64
	}
	var entries []entry
	add := func(count int, f fault) {
		for i := range count {
			entries = append(entries, entry{f, (float64(i) + 0.5) / float64(count)})
		}
	}
	scaled := func(count int) int {
		return int(math.Ceil(float64(count) * duration.Seconds() / fullDuration.Seconds()))
	}
	add(scaled(20), fault{"leader kills", (*injector).killLeader})
	add(scaled(3), fault{"leader pauses", (*injector).pauseLeader})
	add(scaled(3), fault{"follower pauses", (*injector).pauseFollower})
	add(3, fault{"graceful restarts", (*injector).restartMember})
	add(1, fault{"member replacements", (*injector).replaceMember})
	if system == synod {
		add(scaled(len(policies)), fault{"policy switches", (*injector).switchPolicy})
	}
	slices.SortStableFunc(entries, func(a, b entry) int {
		return cmp.Compare(a.position, b.position)
	})
	var faults []fault
	for _, e := range entries {
		faults = append(faults, e.fault)
	}
	return faults
}

// A kill records the times of one leader kill on the monotonic clock.
type kill struct{ killed, elected, restarted time.Duration }

type injector struct {
	*cluster
	callers *callers
	result  *result
}

// run injects the faults one at a time. A slow recovery delays the remaining faults.
func (in *injector) run(faults []fault) error {
	start := time.Now()
	interval := in.duration / time.Duration(len(faults)+1)
	in.result.faults = map[string]int{}
	for i, f := range faults {
		time.Sleep(time.Until(start.Add(time.Duration(i+1) * interval)))
		if err := in.awaitHealthy(); err != nil { // The leader may have changed during the sleep.
			return err
		}
		n := in.result.faults[f.name]
		log.Printf("%s: %s: number %d at %.3f s on the monotonic clock; the leader is %s",
			in.system, f.name, n+1, now().Seconds(), in.leader.Name)
		if err := f.inject(in, n); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		in.result.faults[f.name]++
		if err := in.awaitHealthy(); err != nil {
			return err
		}
		if err := in.callers.awaitWrite(); err != nil {
			return err
		}
		time.Sleep(settleTime)
	}
	time.Sleep(time.Until(start.Add(in.duration)))
	return in.awaitHealthy()
}

func (in *injector) killLeader(int) error {
	leader, follower := in.leader, in.followers()[0]
	k := kill{killed: now()}
	if err := leader.Stop(syscall.SIGKILL); err != nil {
		return err
	}
	if err := await("an election", 10*time.Millisecond, func() error {
		status, err := follower.status()
		if err == nil && (status.Leader == 0 || status.Leader == leader.id) {
			return errors.New("there is no new leader")
		}
		return err
	}); err != nil {
		return err
	}
	k.elected = now()
	time.Sleep(downtime)
	k.restarted = now()
	in.result.kills = append(in.result.kills, k)
	return in.StartMember(leader.Member)
}

func pause(m *member) error {
	m.Signal(syscall.SIGSTOP)
	time.Sleep(pauseDuration)
	m.Signal(syscall.SIGCONT)
	return nil
}

func (in *injector) pauseLeader(int) error     { return pause(in.leader) }
func (in *injector) pauseFollower(n int) error { return pause(in.followers()[n%2]) }
func (in *injector) switchPolicy(n int) error  { return in.setPolicy(policies[n%len(policies)]) }

func (in *injector) restartMember(n int) error {
	if err := in.members[n].Stop(syscall.SIGTERM); err != nil {
		return err
	}
	return in.StartMember(in.members[n].Member)
}

// replaceMember replaces a follower with an empty member. A Synod node gets a new address, which
// the balancers must discover. An etcd member keeps its address, because the clients and HAProxy
// have static configurations.
func (in *injector) replaceMember(int) error {
	old := in.followers()[0]
	replacement := *old.Member
	if in.system == synod {
		replacement = *in.NewMember("")
	}
	replacement.Name, replacement.Joins = "m4", true
	// Both systems reject membership changes until all members have been connected for a while.
	membership := pb.NewClusterClient(in.leader.conn)
	if err := await("the removal of "+old.Name, time.Second, func() error {
		_, err := invoke(membership.MemberRemove, &pb.MemberRemoveRequest{ID: old.id})
		return err
	}); err != nil {
		return err
	}
	if err := old.Wait(); err != nil { // A removed member exits by itself.
		return err
	}
	if err := os.RemoveAll(in.DataDir(old.Member)); err != nil {
		return err
	}
	if err := await("the addition of "+replacement.Name, time.Second, func() error {
		request := &pb.MemberAddRequest{PeerURLs: []string{replacement.PeerURL}}
		_, err := invoke(membership.MemberAdd, request)
		return err
	}); err != nil {
		return err
	}
	conn, err := in.dial(replacement.Address)
	if err != nil {
		return err
	}
	i := slices.Index(in.members, old)
	in.Members[i], in.members[i] = &replacement, &member{Member: &replacement, conn: conn}
	return in.StartMember(&replacement)
}
