// Package measure contains the delaying relay and the statistics that the benchmarks share.
package measure

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Relay forwards connections to target with half of roundTrip in each direction. It returns when
// the listener is closed.
func Relay(listener net.Listener, target string, roundTrip time.Duration) {
	type packet struct {
		data [64 << 10]byte
		size int
		due  time.Time
	}
	packets := sync.Pool{New: func() any { return new(packet) }}
	relay := func(from, to net.Conn) {
		queue := make(chan *packet, 4096)
		defer close(queue)
		go func() {
			defer to.Close()
			for p := range queue {
				time.Sleep(time.Until(p.due))
				_, _ = to.Write(p.data[:p.size]) // The reader of this connection sees the error.
				packets.Put(p)
			}
		}()
		for err := error(nil); err == nil; {
			p := packets.Get().(*packet)
			p.size, err = from.Read(p.data[:])
			p.due = time.Now().Add(roundTrip / 2)
			queue <- p
		}
	}
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		if server, err := net.Dial("tcp", target); err != nil {
			client.Close()
		} else {
			go relay(client, server)
			go relay(server, client)
		}
	}
}

// NumberAfter returns the number that follows name on a line of input, or 0. It closes input.
func NumberAfter(input io.ReadCloser, name string) float64 {
	defer input.Close()
	for lines := bufio.NewScanner(input); lines.Scan(); {
		if fields := strings.Fields(lines.Text()); len(fields) > 1 && fields[0] == name {
			if number, err := strconv.ParseFloat(fields[1], 64); err == nil {
				return number
			}
		}
	}
	return 0
}

// PeakRSS returns the peak resident set size of a running process in bytes.
func PeakRSS(pid int) (float64, error) {
	if status, err := os.Open(fmt.Sprintf("/proc/%d/status", pid)); err == nil {
		if kib := NumberAfter(status, "VmHWM:"); kib > 0 {
			return kib * 1024, nil
		}
	}
	return 0, fmt.Errorf("process %d has exited", pid)
}

// Milliseconds returns the duration of run.
func Milliseconds(run func()) float64 {
	start := time.Now()
	run()
	return time.Since(start).Seconds() * 1000
}

// Quantile returns the q-quantile of values, which must not be empty.
func Quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)-1))]
}
