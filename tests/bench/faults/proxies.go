// The two balancers or HAProxy instances in front of the cluster.

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The client ports of the proxies. A balancer uses the next two ports for administration.
var proxyPorts = []int{4980, 4990}

// HAProxy retries only connection failures, which is its default. Any other retry could apply a
// write twice. The long client and server timeouts keep it from closing streams.
const haproxyConfig = `defaults
  mode http
  timeout connect 1s
  timeout check 1s
  timeout client 1h
  timeout server 1h
  retries 3
  option redispatch 1
frontend clients
  bind %s %s
  default_backend members
backend members
  balance roundrobin
  option httpchk GET /readyz
  default-server inter 1s fastinter 250ms downinter 250ms fall 2 rise 2
`

// startProxies starts the system's proxies, if it has any, and sets c.endpoints.
func (c *cluster) startProxies() error {
	if c.system == etcdDirect {
		c.endpoints = c.memberAddresses()
		return nil
	}
	start := c.startHAProxy
	if c.system == synod {
		start = c.startBalancer
	}
	for i, port := range proxyPorts {
		name := fmt.Sprint("proxy", i+1)
		if err := start(name, port); err != nil {
			return err
		}
		conn, err := c.dial(address(port))
		if err != nil {
			return err
		}
		if err := await(name, pollInterval, func() error {
			_, err := read(conn, keyPrefix, 0)
			return err
		}); err != nil {
			return err
		}
		c.endpoints = append(c.endpoints, address(port))
	}
	return nil
}

func (c *cluster) memberAddresses() (addresses []string) {
	for _, m := range c.members {
		addresses = append(addresses, address(m.port))
	}
	return addresses
}

func (c *cluster) startBalancer(name string, port int) error {
	args := []string{
		"--listen=" + address(port), "--backends=" + strings.Join(c.memberAddresses(), ","),
		"--admin-listen=" + address(port+1), "--admin-grpc-listen=" + address(port+2),
	}
	if c.tls {
		args = append(args, c.certificateFlags()...)
		args = append(args, "--backend-trusted-ca-file="+c.caFile(),
			"--backend-user="+rootUser+":"+rootUser)
	}
	_, err := c.spawn(name, exec.Command(filepath.Join(c.bin, "synod-balancer"), args...))
	return err
}

func (c *cluster) startHAProxy(name string, port int) error {
	frontend, backend := "proto h2", "proto h2"
	if c.tls {
		frontend = "ssl alpn h2 crt " + c.path("server.crt")
		backend = "ssl alpn h2 ca-file " + c.caFile()
	}
	// With ssl-load-extra-del-ext, HAProxy finds the key of server.crt in server.key.
	config := "global\n  maxconn 1024\n  ssl-load-extra-del-ext\n" +
		fmt.Sprintf(haproxyConfig, address(port), frontend)
	for _, m := range c.members {
		config += fmt.Sprintf("  server %s %s %s check port %d check-proto h1\n",
			m.name, address(m.port), backend, m.port+2)
	}
	path := c.path(name + ".cfg")
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		return err
	}
	_, err := c.spawn(name, exec.Command("haproxy", "-db", "-f", path))
	return err
}

// setPolicy changes the policy of both balancers.
func (c *cluster) setPolicy(policy string) error {
	admins := address(proxyPorts[0]+2) + "," + address(proxyPorts[1]+2)
	return runCommand(filepath.Join(c.bin, "synodctl"), "--admin="+admins, "lb", "policy", policy)
}
