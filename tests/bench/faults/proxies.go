// The two balancers or HAProxy instances in front of the cluster.

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"launch"
)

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
		c.endpoints = c.Addresses()
		return nil
	}
	start := c.startHAProxy
	if c.system == synod {
		start = c.startBalancer
	}
	for i := range 2 {
		name := fmt.Sprint("proxy", i+1)
		address, err := start(name)
		if err != nil {
			return err
		}
		conn, err := c.dial(address)
		if err != nil {
			return err
		}
		if err := await(name, pollInterval, func() error {
			_, err := read(conn, keyPrefix, 0)
			return err
		}); err != nil {
			return err
		}
		c.endpoints = append(c.endpoints, address)
	}
	return nil
}

// startBalancer returns the address for clients.
func (c *cluster) startBalancer(name string) (string, error) {
	var flags []string
	if c.tls {
		flags = append(flags, "--backend-user="+rootUser+":"+rootUser)
	}
	balancer, err := c.StartBalancer(name, c.Addresses(), flags...)
	c.admins = append(c.admins, balancer.AdminGRPCAddress)
	return balancer.Address, err
}

// startHAProxy returns the address for clients.
func (c *cluster) startHAProxy(name string) (string, error) {
	address := launch.FreeAddress()
	frontend, backend := "proto h2", "proto h2"
	if c.tls {
		frontend = "ssl alpn h2 crt " + c.Path("server.crt")
		backend = "ssl alpn h2 ca-file " + c.CAFile()
	}
	// With ssl-load-extra-del-ext, HAProxy finds the key of server.crt in server.key.
	config := "global\n  maxconn 1024\n  ssl-load-extra-del-ext\n" +
		fmt.Sprintf(haproxyConfig, address, frontend)
	for _, m := range c.members {
		_, checkPort, _ := strings.Cut(m.MetricsAddress, ":")
		config += fmt.Sprintf("  server %s %s %s check port %s check-proto h1\n",
			m.Name, m.Address, backend, checkPort)
	}
	path := c.Path(name + ".cfg")
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		return "", err
	}
	_, err := c.Spawn(name, exec.Command("haproxy", "-db", "-f", path))
	return address, err
}

// setPolicy changes the policy of both balancers.
func (c *cluster) setPolicy(policy string) error {
	admins := strings.Join(c.admins, ",")
	return launch.Run(filepath.Join(c.bin, "synodctl"), "--admin="+admins, "lb", "policy", policy)
}
