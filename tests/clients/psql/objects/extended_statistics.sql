CREATE TABLE places (city text, zip int, country text);
CREATE STATISTICS places_all ON city, zip FROM places;
CREATE STATISTICS places_lower (ndistinct) ON country, lower(city) FROM places;
ALTER STATISTICS places_all SET STATISTICS 10;
\d places
\dX
DROP TABLE places;
