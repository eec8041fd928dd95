module launch

go 1.27.0
