# Adds the shop's programs to Synod's image, which has the libraries that they load. Both must have
# been built on the same system. README.md has the commands.
FROM synod:local
COPY shop-inventory shop-orders /usr/local/bin/
