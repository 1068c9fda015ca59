module web

go 1.27

require sorcha.org/peer v0.0.0

replace sorcha.org/peer => ../../../clients/go
