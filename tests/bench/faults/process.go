// Child processes, and waiting for conditions.

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// Limit on every wait for a process or for the cluster.
const waitTimeout = time.Minute

type process struct {
	name   string
	cmd    *exec.Cmd
	exited chan struct{}
}

// spawn starts cmd and appends its output to NAME.log in the cluster's directory. The process is
// killed when the cluster is closed or when this program dies.
func (c *cluster) spawn(name string, cmd *exec.Cmd) (*process, error) {
	path := filepath.Join(c.dir, name+".log")
	output, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer output.Close()
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{name: name, cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // The status remains available in cmd.ProcessState.
		close(p.exited)
	}()
	c.processes = append(c.processes, p)
	return p, nil
}

func (p *process) signal(signal syscall.Signal) {
	_ = p.cmd.Process.Signal(signal) // Fails only if the process has already exited.
}

func (p *process) wait() error {
	select {
	case <-p.exited:
		return nil
	case <-time.After(waitTimeout):
		return fmt.Errorf("%s did not exit within %v", p.name, waitTimeout)
	}
}

func (p *process) stop(signal syscall.Signal) error {
	p.signal(signal)
	return p.wait()
}

// await calls attempt at the given interval until it succeeds or waitTimeout has passed.
func await(what string, interval time.Duration, attempt func() error) error {
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(interval) {
		err := attempt()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out waiting for %s: %w", what, err)
		}
	}
}

// runCommand runs a short command. If the command fails, the error includes its output.
func runCommand(program string, args ...string) error {
	if output, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, output)
	}
	return nil
}
