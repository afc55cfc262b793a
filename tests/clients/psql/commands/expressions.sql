\d expressions
\d+ big_customers
