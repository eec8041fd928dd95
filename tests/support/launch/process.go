// Child processes, ports and polling.

package launch

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"
)

// A Process is a child process. It is killed when its cluster is stopped or this program dies.
type Process struct {
	Name    string
	Cmd     *exec.Cmd
	exited  chan struct{}
	timeout time.Duration
}

// Spawn starts cmd and appends its output to NAME.log in the cluster's directory.
func (c *Cluster) Spawn(name string, cmd *exec.Cmd) (*Process, error) {
	output, err := os.OpenFile(c.Path(name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Name: name, Cmd: cmd, exited: make(chan struct{}), timeout: c.Timeout}
	go func() {
		_ = cmd.Wait() // The status remains available in cmd.ProcessState.
		close(p.exited)
	}()
	c.processes = append(c.processes, p)
	return p, nil
}

func (p *Process) Pid() int { return p.Cmd.Process.Pid }

func (p *Process) Signal(signal syscall.Signal) {
	_ = p.Cmd.Process.Signal(signal) // Fails only if the process has already exited.
}

// Wait returns an error unless the process exits within the cluster's timeout.
func (p *Process) Wait() error {
	select {
	case <-p.exited:
		return nil
	case <-time.After(p.timeout):
		return fmt.Errorf("%s did not exit within %v", p.Name, p.timeout)
	}
}

func (p *Process) Stop(signal syscall.Signal) error {
	p.Signal(signal)
	return p.Wait()
}

// Run runs a short command. If the command fails, the error includes its output.
func Run(program string, args ...string) error {
	if output, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", filepath.Base(program), err, output)
	}
	return nil
}

// Await calls attempt at the given interval until it succeeds or the timeout has passed.
func Await(what string, timeout, interval time.Duration, attempt func() error) error {
	for deadline := time.Now().Add(timeout); ; time.Sleep(interval) {
		err := attempt()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out waiting for %s: %w", what, err)
		}
	}
}

var portsTried atomic.Int64

// FreeAddress avoids the ephemeral ports, which an outgoing connection could take at any time, and
// the ports from 15000 on, which the C++ and Python tests reserve.
func FreeAddress() string {
	for {
		port := 10_000 + (int64(os.Getpid())*100+portsTried.Add(1))%5_000
		address := fmt.Sprint("127.0.0.1:", port)
		// A listener as a probe would stay open in a child process that is being started.
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return address
		}
		conn.Close()
	}
}
