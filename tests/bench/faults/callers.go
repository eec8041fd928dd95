// The workload. Each caller repeatedly picks a random key and either puts it or gets it. Half of
// the gets are followed by a compare-and-swap on the version that the get returned. Callers never
// retry a call. Callers.java and callers.py implement the same workload with the same constants.

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"launch"
)

const (
	goCallers    = 32 // Java and Python have 16 callers each.
	keyPrefix    = "key/"
	keyCount     = 64
	callTimeout  = 10 * time.Second
	maxThinkTime = 50 * time.Millisecond
)

// callers runs the Go callers in this process and the others in child processes.
type callers struct {
	client    *clientv3.Client
	running   sync.WaitGroup
	stopping  atomic.Bool
	values    atomic.Int64 // The number of values generated.
	writes    atomic.Int64 // The number of acknowledged writes.
	children  []*launch.Process
	stopPipes []io.Closer // A child stops when its standard input is closed.

	mutex   sync.Mutex // Guards history.
	history *bufio.Writer
	file    *os.File
}

// startCallers returns when the callers in all languages have recorded some calls.
func startCallers(c *cluster) (*callers, error) {
	cs := &callers{}
	if err := cs.startChildren(c); err != nil {
		return nil, err
	}
	config := clientv3.Config{Endpoints: c.endpoints, TLS: c.TLS, Logger: zap.NewNop()}
	if c.tls {
		config.Username, config.Password = rootUser, rootUser
	}
	var err error
	if cs.client, err = clientv3.New(config); err != nil {
		return nil, err
	}
	if cs.file, err = os.Create(historyPath(c.Dir, "Go")); err != nil {
		return nil, err
	}
	cs.history = bufio.NewWriter(cs.file)
	for range goCallers {
		cs.running.Go(cs.runCaller)
	}
	return cs, nil
}

func (cs *callers) startChildren(c *cluster) error {
	build := filepath.Join(c.root, "build")
	commands := map[string]*exec.Cmd{
		"Java": exec.Command("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
			"-cp", build+"/bench/faults:"+build+"/clients/java/*", "Callers"),
		"Python": exec.Command("python3", "-B", filepath.Join(c.root, "tests/bench/faults/callers.py")),
	}
	for language, cmd := range commands {
		history := historyPath(c.Dir, language)
		cmd.Args = append(cmd.Args, strings.Join(c.endpoints, ","), c.CAFile(), history)
		cmd.Env = append(os.Environ(), "PYTHONPATH="+build+"/clients/python")
		pipe, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		child, err := c.Spawn(language, cmd)
		if err != nil {
			return err
		}
		cs.children, cs.stopPipes = append(cs.children, child), append(cs.stopPipes, pipe)
		if err := await("the "+language+" callers", pollInterval, func() error {
			info, err := os.Stat(history)
			if err == nil && info.Size() == 0 {
				return errors.New("the history is empty")
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// stop waits for the calls in flight and completes the history files.
func (cs *callers) stop() error {
	cs.stopping.Store(true)
	for _, pipe := range cs.stopPipes {
		pipe.Close()
	}
	cs.running.Wait()
	cs.client.Close()
	for _, child := range cs.children {
		if err := child.Wait(); err != nil {
			return err
		}
		if status := child.Cmd.ProcessState; !status.Success() {
			return fmt.Errorf("the %s callers failed: %v", child.Name, status)
		}
	}
	return errors.Join(cs.history.Flush(), cs.file.Close())
}

// awaitWrite waits until another write of a Go caller has been acknowledged.
func (cs *callers) awaitWrite() error {
	before := cs.writes.Load()
	return await("the callers", pollInterval, func() error {
		if cs.writes.Load() == before {
			return errors.New("no write has been acknowledged")
		}
		return nil
	})
}

func (cs *callers) runCaller() {
	for !cs.stopping.Load() {
		key := fmt.Sprint(keyPrefix, rand.IntN(keyCount))
		if rand.IntN(2) == 0 {
			cs.record(call{Kind: put, Key: key})
		} else if c := cs.record(call{Kind: get, Key: key}); c.Error == "" && rand.IntN(2) == 0 {
			cs.record(call{Kind: compareAndSwap, Key: key, Expected: c.Seen.Version})
		}
	}
}

// record sleeps for the think time, makes the call, and appends it to the history.
func (cs *callers) record(c call) call {
	time.Sleep(rand.N(maxThinkTime))
	if c.Kind != get {
		c.Value = fmt.Sprint("go-", cs.values.Add(1))
	}
	c.Start = now()
	if err := cs.execute(&c); err != nil {
		c.Error = err.Error()
	}
	c.End = now()
	if c.Wrote {
		cs.writes.Add(1)
	}
	cs.mutex.Lock()
	defer cs.mutex.Unlock()
	_ = json.NewEncoder(cs.history).Encode(c) // Flush reports write errors.
	return c
}

func (cs *callers) execute(c *call) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	switch c.Kind {
	case get:
		response, err := cs.client.Get(ctx, c.Key)
		if err != nil {
			return err
		}
		c.Seen = stateOf(response.Kvs...)
	case put:
		response, err := cs.client.Put(ctx, c.Key, c.Value, clientv3.WithPrevKV())
		if err != nil {
			return err
		}
		c.Seen, c.Wrote = stateOf(response.PrevKv), true
	case compareAndSwap:
		response, err := cs.client.Txn(ctx).
			If(clientv3.Compare(clientv3.Version(c.Key), "=", c.Expected)).
			Then(clientv3.OpGet(c.Key), clientv3.OpPut(c.Key, c.Value)).
			Else(clientv3.OpGet(c.Key)).
			Commit()
		if err != nil {
			return err
		}
		c.Seen, c.Wrote = stateOf(response.Responses[0].GetResponseRange().Kvs...), response.Succeeded
	}
	return nil
}

func stateOf(kvs ...*mvccpb.KeyValue) state {
	if len(kvs) == 0 {
		return state{}
	}
	return state{kvs[0].GetVersion(), string(kvs[0].GetValue())}
}
